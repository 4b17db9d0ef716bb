// One native scope at one companion: names and groups of all companions, of which this one owns those of its VM and its
// own. cnode/doc/scope_protocol.md is the protocol, and why one `yes` is one. Pure: requests, messages, and the coming and going
// of nodes and processes go in; effects come out.
//
//   core c({.scope = "devices", .node = "a_remora@h", ..}, {}, seed);
//   c.handle(peer_up{"b_remora@h"}, now, out);
//   c.handle(put{.id = 7, .key = key, .who = pid, .metadata = m}, now, out);     later: answer{7, outcome::ok}
//   c.find(key)                                                                  reads see what `entered` has told
//
//   core.cpp        events, deadlines, reading          judging.cpp    names that two owners want; what readers see
//   writing.cpp     what this owner puts and drops      following.cpp  the logs of others
//   telling.cpp     its log, for those who follow it    outages.cpp    entries of owners that are not heard
#pragma once

#include "base/random.hpp"
#include "base/time.hpp"
#include "scope/buckets.hpp"
#include "scope/hangs.hpp"
#include "scope/log.hpp"
#include "scope/messages.hpp"
#include "scope/table.hpp"
#include "scope/types.hpp"

#include <boost/unordered/unordered_flat_map.hpp>

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

namespace remora::scope {

struct identity {
  etf::atom scope;
  etf::atom node;
  etf::atom vm{};                // whose processes it speaks for beside its own; '': none
  std::uint32_t vm_creation = 0; // another one has none of the processes of before
  std::uint64_t content_key = 0; // of hashes that are compared: the same on all nodes of the cluster
  std::uint64_t unix_us = 0;     // at the first event
  bool restoring = false;        // its VM will tell what it had: nobody has the log before `restored`
};

class core {
public:
  core(identity self, options o, std::uint64_t seed, scope::limits limits = {});
  core(core const&) = delete;
  core& operator=(core const&) = delete;
  ~core();

  void handle(event const& e, base::time_point now, effects& out);
  std::optional<base::time_point> next_deadline() const;

  // What readers see. The views are valid until the next event.
  struct found {
    scope::kind kind = scope::kind::name;
    etf::view key;
    etf::pid who;
    etf::view metadata;
    std::uint64_t stamp = 0;
    bool reachable = true;
  };
  std::optional<found> find(etf::view name) const;
  void each_member(etf::view group, std::function<void(found const&)> const& told) const;
  void each(std::function<void(found const&)> const& told) const; // all of the scope
  // `most` at most, from that place on: where the next begin; none: these were the last. After many have gone there may be
  // fewer, or none. What changes meanwhile may be told or not.
  std::optional<std::uint64_t> each_from(std::uint64_t from, std::size_t most,
                                         std::function<void(found const&)> const& told) const;

  etf::atom const& name() const { return self_.scope; }
  scope::figures figures() const;
  std::uint64_t incarnation() const { return log_.incarnation(); }
  // How far a log is, and the sum of the entries that came of it.
  struct progress {
    std::uint64_t incarnation = 0;
    std::uint64_t seq = 0;
    std::uint64_t settled = 0;
    std::uint64_t sum = 0;
    friend auto operator<=>(progress const&, progress const&) = default;
  };
  progress log_here() const;
  // That of another companion, as far as it was followed. None while parts are missing.
  std::optional<progress> follows(etf::atom const& node) const;
  // The companions whose entries are all here, this one included, and their VMs.
  std::vector<etf::atom> synced() const;
  // The entries of every connected companion are here, and these know of no owner that this one has yet to meet.
  bool is_whole() const;
  std::vector<etf::atom> vms_with_entries() const; // These are the VMs of connected companions.
  // Connected nodes whose log this one has asked for since before that time and still lacks, or has refused.
  std::vector<etf::atom> out_of_sync(base::time_point asked_before) const;

private:
  found found_at(place at) const;
  struct peer;
  struct held_entries { // of one owner
    bucket_sums sums;
    std::size_t count = 0;
    std::size_t bytes = 0; // of keys and metadata
    std::uint16_t mark = 0;
  };
  struct claim { // of ours
    std::uint64_t seq;
    std::uint64_t stamp;
    place at; // nowhere: it is decided
    request_id id;
    base::time_point since;
  };
  struct touched { // a name that more than one owner has entries of
    place at;
    std::uint64_t stamp;
    friend bool operator==(touched const&, touched const&) = default;
  };
  // What a sweep leaves of an owner that is not heard, from the least to the most. Fenced names always go.
  enum class spared : std::uint8_t { nothing, names_of_vm, names };
  struct content {
    scope::kind kind;
    etf::view key;
    process who;
    etf::view metadata;
    std::uint64_t stamp;
    bool claimed;
  };

  void on(put const& e);
  void on(drop const& e);
  void on(restore const& e);
  void on(restored const& e);
  void on(ended const& e);
  void on(vm_here const& e);
  void on(vm_gone const& e);
  void on(vm_beat const& e);
  void on(peer_up const& e);
  void on(peer_down const& e);
  void on(peer_dead const& e);
  void on(vm_verdict const& e);
  void on(vm_lacks_scope const& e);
  void on(recheck const& e);
  void on(peer_absent const& e);
  void on(received const& e);
  void on(tick const& e);
  void on(stop const& e);

  template <class Effect>
  void emit(Effect&& e) {
    out_->emplace_back(std::forward<Effect>(e));
  }
  void tell(request_id id, outcome what, etf::pid holder = {}) {
    emit(answer{.id = id, .what = what, .holder = std::move(holder)});
  }

  // writing.cpp
  std::optional<process> ours(etf::pid const& who) const;
  place mine(scope::kind kind, etf::view key, process const& who) const;
  std::optional<outcome> misfit(scope::kind kind, etf::view key, process const& who, etf::view metadata,
                                std::size_t bytes_max) const;
  outcome accept(restore const& e);
  std::uint64_t clock() const;
  std::uint64_t stamp_now();
  void notice_release();
  std::uint64_t stamp_on_return(scope::kind kind, process const& who, std::uint64_t stamp) const;
  void restamp();
  void follow_clock(std::uint64_t stamp);
  void put_name(put const& e, etf::view key, process const& who);
  void tell_taken(request_id id, place first);
  void move_name(put const& e, etf::view key, process const& who, place first);
  void put_fenced(put const& e, etf::view key, process const& who, place first);
  void put_member(put const& e, etf::view group, process const& who);
  void put_own(content const& c, etf::pid const& who);
  void drop_own(place at, reason why);
  claim* claim_of(std::uint64_t stamp);
  void give_up(place at, outcome what, etf::pid const& holder);
  void confirm(claim& c);
  void settle();
  std::uint64_t judged_by_all() const;
  base::time_point claims_due() const {
    return patience_ ? *patience_ : claims_.front().since + options_.claim_wait;
  }
  void pass_over();

  // judging.cpp: what readers see
  place holder(place first) const;
  bool keeps(entry const& a, entry const& b) const;
  bool earlier(entry const& a, entry const& b) const;
  place of_owner(place first, owner_id owner) const;
  place enter(owner_id owner, content const& c);
  void remove(place at, reason why);
  void make_visible(place at);
  void show(place at);
  void touch(place at);
  bool is_contested(place at) const { return table_[at].next != nowhere || table_[at].previous != nowhere; }
  void judge();
  bool judge_all(place ours, place first);
  bool judge_between(place ours, place theirs);
  void object(entry const& claimed, entry const& for_whom);
  fingerprint print_of(entry const& e) const;
  etf::pid pid_of(entry const& e) const;
  etf::atom const& node_of(owner_id owner) const;
  held_entries& entries_of(owner_id owner);

  // telling.cpp: our log
  void on(peer& p, have const& m);
  void on(peer& p, ack const& m);
  void on(peer& p, held const& m);
  void on(peer& p, want const& m);
  void answer_have(peer& p, have const& m);
  void answer_early(peer& p);
  void name_owners(peer const& to);
  void begin_log(peer& p, have const& m);
  std::optional<base::time_point> flush_due() const;
  void flush();
  void pump(peer& p);
  void send_part(peer& p, want const& m);
  void compare_at_rest();

  // following.cpp: theirs
  void on(peer& p, owners const& m);
  std::optional<base::time_point> owners_due(peer const& p) const;
  void on(peer& p, log_begins const& m);
  bool may_speak_for(peer const& p, std::string_view vm);
  void on(peer& p, ops const& m);
  void on(peer& p, part const& m);
  void on(peer& p, check const& m);
  void on(peer& p, bye const& m);
  void on(peer& p, none const& m);
  void ask(peer& p);
  void send_have(peer& p, base::duration backoff);
  void retry(peer& p);
  void stop_following(peer& p);
  bool carry_out(peer& p, operation const& o, std::uint64_t seq);
  void fetch(peer& p, bucket_sums const& theirs);
  void show_confirmed(peer& p, ops const& m);
  void settle_theirs(peer& p, std::uint64_t settled);
  void judge_postponed();
  void acknowledge(peer& p, bool at_once);
  void refuse(peer& p, std::string why);
  void drop_all(peer& p, reason why);
  void begin_sweep(peer& p, bucket_set const& of, reason why);
  void sweep(peer& p);
  bool is_stale(entry const& e) const { return !e.native && !e.claimed && e.mark != own_.mark; }
  void open_log();
  void speak_for(etf::atom const& vm);
  void vm_is_late();
  void begin_own_sweep();
  void sweep_own();
  void absent(peer& p);
  void not_there_yet(peer& p);

  // outages.cpp
  void keep_for_grace(peer& p);
  void begin_grace(peer& p);
  void cancel_grace(peer& p);
  void check_grace(peer& p);
  void end_grace(peer& p);
  void ask_vm_of(peer& p);
  void drop_all_but(peer& p, spared stays);
  void release(peer& p);
  void mark_unreachable(peer& p);
  bool is_released(etf::atom const& vm) const;
  static bool is_spared(entry const& e, spared stays);

  peer* find_peer(etf::atom const& node) const;
  void forget_if_empty(peer& p);
  template <class Do>
  void each_peer(Do const& what) const {
    for (std::size_t i = 0; i < peers_.size(); ++i)
      if (peers_[i]) what(*peers_[i]);
  }

  identity self_;
  options options_;
  scope::limits limits_;
  base::random random_;
  writer write_;
  base::time_point now_{};
  std::optional<base::time_point> began_{}; // the time of unix_us
  effects* out_ = nullptr;

  table table_;
  held_entries own_;
  scope::log log_;
  bool restored_;
  std::uint64_t last_stamp_ = 0;
  std::deque<claim> claims_;                 // in the order of seq and of stamp
  std::optional<base::time_point> patience_; // with those who say nothing, beyond claim_wait
  bool vm_tells_ = false;                    // it was away, and is to tell what its processes still have
  std::optional<base::time_point> vm_back_by_;
  std::optional<place> own_sweep_; // what it has not told goes
  bool late_sweep_ = false;        // .. because it was not back in time
  scope::hangs hangs_{limits_.ahead_max};
  std::optional<place> restamp_from_; // The VM's names from here on have yet to get the stamp of its return.

  std::vector<std::unique_ptr<peer>> peers_; // by owner_id - 1
  boost::unordered_flat_map<etf::atom, owner_id> ids_;
  // The time of each verdict. The logs of their companions are not followed.
  std::map<etf::atom, base::time_point> dead_vms_;
  std::uint32_t
      last_session_; // from a random number on: an answer to a former start of this node is none to us
  std::uint64_t pumped_ = 0; // up to which message all have got what they may
  base::time_point flushed_{};
  bool busy_ = false; // the last flush had many operations
  std::optional<base::time_point> check_at_{};

  std::vector<touched> touched_;
  std::vector<touched> postponed_; // until another log is here up to its end
  scope::figures figures_{};
};

} // namespace remora::scope
