// The node's tables: what it holds for each of its processes and for each of its peers. Plain data;
// node/core.hpp works on it. Links and monitors have two ends each, which links.hpp and monitors.hpp keep alike.
#pragma once

#include "base/ledger.hpp"
#include "base/time.hpp"
#include "dist/connection.hpp"
#include "dist/flags.hpp"
#include "dist/proved_names.hpp"
#include "node/admission.hpp"
#include "node/effects.hpp"
#include "node/figures.hpp"
#include "node/links.hpp"
#include "node/monitors.hpp"
#include "node/process.hpp"
#include "node/trace_token.hpp"

#include <boost/unordered/unordered_flat_map.hpp>
#include <boost/unordered/unordered_flat_set.hpp>
#include <boost/unordered/unordered_map.hpp>

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace remora::node {

// Hash and equality that take an atom or its text.
struct text_hash {
  using is_transparent = void;
  std::size_t operator()(std::string_view text) const { return etf::atom::hash_of(text); }
  std::size_t operator()(etf::atom const& a) const { return a.hash(); }
};
struct text_equal {
  using is_transparent = void;
  static std::string_view text(std::string_view t) { return t; }
  static std::string_view text(etf::atom const& a) { return a.text(); }
  bool operator()(auto const& a, auto const& b) const { return text(a) == text(b); }
};

struct pending_spawn {
  etf::atom peer;
  spawn_options options;
};

// A message, and the node that brought it.
struct letter {
  etf::term message;
  etf::atom speaker; // empty: a process of this node
  trace_token token{};
};

// What only the control message tells about a message.
struct envelope {
  etf::view sender;
  bool sent_to_name = false;
  etf::view token{};
};

// A reference that is an address.
struct alias {
  local_id owner = 0;
};

inline std::size_t orphan_bytes(etf::term const& reason) {
  return sizeof(std::pair<etf::reference, etf::term>) + reason.size();
}

class process {
public:
  local_id id = 0;
  etf::pid pid;
  etf::pid leader;
  etf::atom name;
  std::string initial_call;   // for process_info
  etf::pid parent{};          // likewise: who spawned it, on any node; empty where the node did
  bool vital = false;         // core::set_vital
  bool guarded = false;       // core::guard_process
  bool answers_calls = false; // See core::exits_unseen().
  bool trap_exit = false;
  bool suspended = false; // a server held by sys:suspend: what it waits for is no reason to read more
  etf::term const* current = nullptr; // the message that its server handles
  bool node_monitor = false;
  bool is_blocked = false;   // Another thread works for it, and may use its coroutine's variables.
  bool is_abandoned = false; // Nobody waits for its result, so it gets no more blocking work done.
  local_id sends_with = 0;  // Its signals share their order and their backpressure with this process, if any.
  bool sends_first = false; // Its small signals overtake the data of other processes in an outbox.
  // The messages that `is_for_deputy` selects go to that process, so that they never wait in this mailbox.
  local_id deputy = 0;
  bool (*is_for_deputy)(etf::view message) = nullptr;
  // These run when it ends: before its variables are destroyed, and before its links and watchers are notified.
  std::vector<std::function<void(self, etf::term const& reason)>> on_exit;
  // It receives each message as {Sender, SentToName, Message}. Sender is [] where the signal names none.
  // A large message is not copied: it follows {Sender, SentToName} as a message of its own.
  bool wants_envelopes = false;
  etf::atom runs_module{}; // The function that it runs for a caller, if any.
  etf::atom runs_function{};
  std::optional<std::uint8_t> runs_arity{}; // It is set only until that function returns.

  std::deque<letter> mailbox;
  std::deque<letter> urgent; // received before all of `mailbox` (EEP 76)
  std::size_t mailbox_bytes = 0;
  std::uint64_t fan = 0; // the last message for many that it got: core::fan_out()
  etf::atom speaker;     // of the message that it received last; empty: a process of this node
  trace_token token{};
  std::vector<connection_id> held; // connections that are not read while this mailbox is full

  node::links links;
  node::watchers watchers;
  node::monitors monitors;
  boost::unordered_map<etf::reference, pending_spawn> spawns;
  boost::unordered_flat_set<etf::reference> aliases;
  std::set<etf::pid> priority_links; // Their messages go to `urgent`.
  std::set<etf::reference> priority_monitors;
  std::set<etf::reference> priority_aliases;
  bool takes_priority_messages() const {
    return !priority_links.empty() || !priority_monitors.empty() || !priority_aliases.empty();
  }

  node::body run; // kept: the coroutine of a lambda refers to its captures
  task<> coroutine;
  node::waiting waiting;
  std::optional<base::time_point> deadline; // of what it waits for
  bool scheduled = false;
  etf::atom works_for{};           // The peer that it was spawned for, if any.
  etf::atom congests{};            // The peer whose congested outbox it has added much to.
  std::size_t congested_bytes = 0; // What it has added to congested outboxes since it last waited.
  bool throttled = false;          // It is ready to run, and waits for one of these two peers.
  std::optional<no_connection> connect_failure; // to the peer that it waited for
  std::optional<etf::term> end_reason;          // of a body that returns, unless normal
  std::optional<etf::term> dying;               // killed while it ran, or before it ran
  base::tally kept;                             // itself, for the peer that spawned it
};

// A signal that waits for its peer's connection.
struct queued {
  std::uint64_t sender;
  etf::term control;
  dist::payload payload;
};

// One connection, and whose it is.
struct carrier {
  connection_id id = 0;
  struct peer* owner = nullptr; // once it is up

  std::optional<dist::connection> wire; // none while a dial is under way
  etf::atom peer;                       // empty until an incoming one said its name
  bool incoming = false;
  std::string origin;         // where an incoming one comes from: those of one origin share handshakes_max
  std::string address;        // of the other end, as text; empty: not known
  std::uint32_t creation = 0; // that an incoming one has said
  dist::proved_names proved;  // by an incoming one
  bool by_port = false;       // `peer` is the placeholder of core::connect_to_port() until it is up.
  dist::name_check check_name{};
  node::applicant applicant{};
  bool awaits_verdict = false;
  std::optional<dist::handshake::named>
      named{};          // What an incoming one has said, while it awaits the verdict.
  bool command = false; // It has shown a command's pass.
  // When the peer gave us the place of another connection of our name: see core::lost_again().
  std::optional<base::time_point> took_over;
  std::size_t holds = 0; // full mailboxes that keep it from being read
  bool closing = false;  // nothing is read any more; what waits is still written
  std::optional<base::time_point>
      contests; // it has proved itself, and its name is connected: see core::contest()
  node::traffic traffic{};
  base::time_point up_since{};
  bool more_expected = false; // see core::more_expected()
  bool marked = false;        // in the list of those with something to write
};

struct peer {
  enum class state : std::uint8_t {
    dialling, // our attempt is under way
    awaited,  // its attempt is under way: announced by nok, or only claimed by a connection (then `parked`)
    up,
  };

  etf::atom name;
  state where = state::dialling;
  bool hidden = false;
  bool command = false;         // See peer_figures.
  bool counted = false;         // It is hidden, and a member of the cluster all the same.
  bool parked = false;          // awaited, without proof: dialled at the deadline
  bool fans_out = false;        // it has said that it takes messages by fan_out_name
  bool is_alive = false;        // it gave a sign of life when it was asked
  bool dial_deferred = false;   // awaited only because dialling is suspended
  bool needs_consent = false;   // It is awaited, and dialled only if the VM is connected to it.
  bool overflown = false;       // more than peer_queue_bytes_max: given up at the end of this step
  connection_id connection = 0; // 0 while its attempt has not come yet
  carrier* wire = nullptr;      // the same, while up
  std::optional<base::time_point> deadline;     // unless up
  std::optional<etf::reference> asked_alive;    // of the monitor by which it is asked for that sign
  std::optional<base::time_point> unread_since; // it was asked, and its connection is not read
  std::uint32_t creation = 0;
  std::uint64_t flags = 0;
  std::deque<queued> queue; // unless up
  std::size_t queued_bytes = 0;
  watched_by_peer monitors;
  link_count links;
  // Requests for linked children that were not answered before the requester ended, and why it did: the
  // children hear.
  boost::unordered_flat_map<etf::reference, etf::term> orphans; // at most links_per_peer_max
  base::tally kept;                                             // for them
  // A pid of an earlier incarnation: OTP hangs up on some signals to such (protocol.md 3.8).
  bool knows_as_gone(etf::pid const& p) const { return where == state::up && p.creation != creation; }
  // Reasons go as payloads; while it is not up, as to every supported release.
  bool takes_exit_payload() const { return where != state::up || (flags & dist::flag::exit_payload) != 0; }
  bool takes_altact() const { return where != state::up || (flags & dist::flag::altact_sig) != 0; }
  bool takes_trace_tokens() const {
    return where != state::up || (flags & dist::flag::big_seqtrace_labels) != 0;
  }
  std::vector<local_id> waiting_connected;
  std::vector<local_id> waiting_writable;
  // Set while its outbox is congested. If it reads nothing until then, it counts as stalled.
  std::optional<base::time_point> stalls_at;
  std::vector<local_id> throttled;

  void add_orphan(etf::reference const& ref, etf::term const& reason) {
    if (orphans.emplace(ref, reason).second) kept.add(orphan_bytes(reason));
  }
  std::optional<etf::term> take_orphan(etf::reference const& ref) {
    auto const found = orphans.find(ref);
    if (found == orphans.end()) return std::nullopt;
    auto reason = std::move(found->second);
    orphans.erase(found);
    kept.take(orphan_bytes(reason));
    return reason;
  }
};

struct node_limits {
  dist::connection_limits connection;
  std::size_t processes_max = 262'144;        // as OTP's +P; a spawn request beyond is answered system_limit
  std::size_t mailbox_bytes_max = 8U << 20U;  // above it the connections that fill it are not read
  std::size_t mailbox_messages_max = 100'000; // likewise
  std::size_t mailbox_wait_factor =
      8; // times these two, while it waits for a message that may be among the unread
  // Bytes of one message for many, to those who have got it already.
  std::size_t fan_out_again_max = 1U << 20U;
  std::size_t runs_per_step_max = 4096; // of processes, before connections and timers have their turn again
  std::size_t peer_queue_bytes_max = 64U
                                     << 20U; // signals that wait for a connection; more, and it is given up
  std::size_t queue_bytes_max = std::size_t{256} << 20U; // the same of all of them together
  std::size_t monitors_per_peer_max = 1'000'000;         // one more is answered system_limit
  std::size_t links_per_peer_max = 1'000'000;            // likewise
  // Of all kinds together. A peer that makes this node keep more loses its connection.
  std::size_t kept_bytes_per_peer_max = std::size_t{256} << 20U;
  std::size_t peers_max = 16'384;
  // Incoming handshakes at the same time. One more, and the oldest of whoever has the most of them ends.
  std::size_t handshakes_max = 1024;
  // So long a node is not dialled while an unproven connection claims its name.
  base::duration unproven_wait = std::chrono::milliseconds(500);
  // So long a connected peer has to show that it lives, when another one has proved to have its name.
  base::duration sign_of_life_wait = std::chrono::seconds(1);
  base::duration unread_wait = std::chrono::seconds(10); // .. while its connection is not read
  // Another node of this name takes our place at a peer, and we take its place. So often, then it has it.
  unsigned taken_back_max = 2;
  // Only what is lost sooner than this was taken.
  base::duration taken_within = std::chrono::minutes(1);
};

} // namespace remora::node
