// What a native scope is told, and what it asks and says (cnode/doc/scope_protocol.md). Values: they compare, and print the
// same in a log, a test and the simulator.
//
//   event     what goes into the core        effect    what comes out
#pragma once

#include "base/histogram.hpp"
#include "base/setting.hpp"
#include "base/time.hpp"
#include "etf/ids.hpp"
#include "etf/term.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::scope {

enum class kind : std::uint8_t { name, member };

// Who keeps a name that two owners have confirmed.
enum class policy : std::uint8_t { keep_first, keep_last };

struct options {
  policy conflict = policy::keep_first;
  base::duration grace = std::chrono::seconds(5);           // what is unreachable stays so long
  base::duration claim_wait = std::chrono::seconds(1);      // for a companion that says nothing
  base::duration gather = std::chrono::milliseconds(1);     // least time between two messages of operations
  base::duration check_interval = std::chrono::seconds(30); // between two comparisons at rest
  friend bool operator==(options const&, options const&) = default;
};
std::vector<base::setting> settings_of(options& o);

struct limits { // each is tested
  std::size_t key_bytes_max = 1U << 10U;
  std::size_t metadata_bytes_max = 4U << 10U;
  std::size_t entries_max = 4'000'000; // of one owner
  std::size_t bytes_max = 1U << 30U;   // of their keys and metadata
  std::size_t claims_max = 65'536;     // of this owner, that wait for the word of others
  std::size_t peers_max = 16'384;      // visible nodes, or companions whose entries are still here
  // What is kept of the own log. A follower that is further behind compares buckets.
  std::size_t ring_operations_max = 65'536;
  std::size_t ring_bytes_max = 32U << 20U;
  std::size_t message_bytes_full = 64U << 10U;        // a message of operations takes no further one
  std::size_t part_bytes_full = 256U << 10U;          // the same of a part
  std::size_t part_places_max = 16'384;               // of the table, looked at for one part
  std::size_t unheard_max = 64;                       // messages that a follower has not acknowledged
  std::size_t sweep_places_max = 16'384;              // of the table, looked at in one step
  base::duration ahead_max = std::chrono::minutes(1); // a stamp that is further ahead is not followed
};

// The stamp of a name that was won by an election is the token, behind all times. So the greatest token has the name,
// whatever the policy, and who may say `yes` is decided elsewhere.
inline constexpr std::uint64_t fenced_bit = std::uint64_t{1} << 63U;
constexpr std::uint64_t fenced_stamp(std::uint64_t token) { return fenced_bit | token; }
constexpr bool is_fenced(std::uint64_t stamp) { return (stamp & fenced_bit) != 0; }

enum class reason : std::uint8_t {
  dropped,  // by request
  ended,    // its process
  conflict, // it gave way to another holder
  gone,     // its owner
};
std::string_view name_of(reason r);

// ---- what happens to it

using request_id = std::uint64_t; // whoever asks chooses it; the answer has it

// A process takes a name, or joins a group. When it has it already: its metadata changes.
struct put {
  request_id id = 0;
  scope::kind kind = scope::kind::name;
  etf::term key;
  etf::pid who;
  etf::term metadata;
  bool arbitrated = true;  // of names: `yes` once all have been heard
  etf::pid from{};         // of a name: the process of ours that has it, and gives it to `who`
  std::uint64_t token = 0; // of a name: that of an election that `who` has won; see fenced_stamp()
};
struct drop {
  request_id id = 0;
  scope::kind kind = scope::kind::name;
  etf::term key;
  etf::pid who{}; // of a member
  scope::reason why = scope::reason::dropped;
  bool if_holder = false; // A name is dropped only if `who` holds it.
};
// An entry that the VM has accepted already. No other owner is asked; a clash is settled as a conflict.
struct restore {
  scope::kind kind = scope::kind::name;
  etf::term key;
  etf::pid who;
  etf::term metadata;
  std::uint64_t stamp = 0;
  request_id id = 0; // With 0 there is no answer.
};
struct restored {}; // that was all: others may have the log now
struct ended {      // a process that was watched
  etf::pid who;
};
struct vm_here { // from now on this owner speaks for its processes
  etf::atom vm;
  std::uint32_t creation = 0;
};
struct vm_gone {};      // .. as far as is known: it may only be cut off
struct vm_beat {        // The VM runs. It says so twice a second.
  bool resumed = false; // It has hung, before this companion knew it.
};
struct peer_up {
  etf::atom node;
};
struct peer_down {
  etf::atom node;
};
struct peer_dead { // membership is sure
  etf::atom node;
};
struct vm_verdict { // Membership has declared another companion's VM dead, or alive again.
  etf::atom vm;
  bool dead;
};
struct vm_lacks_scope { // It answers `ask_vm`: that VM is not connected, or does not run this scope.
  etf::atom vm;
};
struct recheck {};   // core::is_whole() is to vouch for everything that was written until now.
struct peer_absent { // it is connected, and has no native scopes
  etf::atom node;
};
struct received {
  etf::atom speaker; // the node at the other end of the connection
  etf::term message;
};
struct tick {};
struct stop {
  bool vm_stays = false; // Its next companion restores the entries, so peers keep them for the grace period.
};
using event =
    std::variant<put, drop, restore, restored, ended, vm_here, vm_gone, peer_up, peer_down, peer_dead,
                 vm_verdict, peer_absent, received, tick, stop, vm_beat, recheck, vm_lacks_scope>;

// ---- what comes of it

enum class outcome : std::uint8_t {
  ok,                 // yes; done
  taken,              // another process has it
  not_there,          // nothing to drop
  not_local,          // the process is not of this companion or its VM
  key_too_large,      // key_bytes_max
  metadata_too_large, // metadata_bytes_max
  full,               // entries_max, bytes_max
  busy,               // claims_max
  withdrawn,          // it ended, or the name was dropped, before all were heard
  fenced,             // its token is of one process: it is not moved
};
std::string_view name_of(outcome o);

struct send { // to the process of that scope over there
  etf::atom to;
  etf::term message;
  friend bool operator==(send const&, send const&) = default;
};
struct answer {
  request_id id;
  outcome what;
  etf::pid holder{}; // where it is taken
  friend bool operator==(answer const&, answer const&) = default;
};
// What readers see: the holder of a name, or a member, is now this. Also when only its metadata is new.
struct entered {
  scope::kind kind;
  etf::term key;
  etf::pid who;
  etf::term metadata;
  std::uint64_t stamp; // to restore it by
  friend bool operator==(entered const&, entered const&) = default;
};
struct left { // the name has no holder now; the group not this member
  scope::kind kind;
  etf::term key;
  etf::pid who;
  reason why;
  friend bool operator==(left const&, left const&) = default;
};
struct lost { // a process of ours had the name, and another keeps it
  etf::term key;
  etf::pid who;
  etf::pid holder;
  friend bool operator==(lost const&, lost const&) = default;
};
struct unreachable { // that companion and its VM, whose entries are still here; or no more so
  etf::atom node;
  etf::atom vm;
  bool now;
  friend bool operator==(unreachable const&, unreachable const&) = default;
};
struct watch { // its end comes back as `ended`
  etf::pid who;
  friend bool operator==(watch const&, watch const&) = default;
};
struct unwatch {
  etf::pid who;
  friend bool operator==(unwatch const&, unwatch const&) = default;
};
struct refused { // a companion said what cannot be; it is not heard until it is connected anew
  etf::atom node;
  std::string why;
  friend bool operator==(refused const&, refused const&) = default;
};
struct ask_vm { // Does it still run this scope? Only a no comes back, as `vm_lacks_scope`.
  etf::atom vm;
  friend bool operator==(ask_vm const&, ask_vm const&) = default;
};
inline constexpr base::duration ask_vm_interval = std::chrono::seconds(1);
using effect = std::variant<send, answer, entered, left, lost, unreachable, watch, unwatch, refused, ask_vm>;
using effects = std::vector<effect>;

std::string describe(effect const& e); // one line

// Those that observers hear.
using news = std::variant<entered const*, left const*, lost const*, unreachable const*>;

struct figures {
  std::size_t entries = 0;
  std::size_t own = 0;
  std::size_t claims = 0;
  std::size_t followers = 0;
  std::uint64_t conflicts = 0;   // names of ours that gave way
  std::uint64_t passed_over = 0; // companions that said nothing for claim_wait
  std::uint64_t compared = 0;    // logs that were followed by comparing buckets
  std::uint64_t diverged = 0;    // checks that failed: it must stay 0
  base::histogram confirmed{};   // names that were asked for: from then until all companions had judged them
};

} // namespace remora::scope
