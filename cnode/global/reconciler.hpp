// Makes the table of this node, and that of its VM, agree with what the holders claim (claims.hpp). OTP compares names only
// when two partitions join, so a write that a lost connection has torn stays torn, and so does a conflict whose verdict was lost.
//
//   idle -> surveying -> pausing -> rechecking -> locking -> confirming -> idle
//
// A survey asks some holders for all their claims, and a round ends as soon as nothing differs. A difference is usually a
// write or an exit in flight, and the lock `global` would make writers back off. So those names are asked for again after a
// pause. Only one that differs in the same way, and has not changed here meanwhile, is confirmed under the lock of the two
// tables, and verdict.hpp decides. A node that does not answer is no evidence. Neither is one that does not know the
// table's node, because its next write would not reach it.
//
// A holder is compared with when it becomes a member, when a join touches its rows, and when a native node sends
// `{compare_with, Holder}`. The other holders take turns: a companion's VM names two in each period, and a node without a VM
// takes two after each change of members. So a change costs each node a fixed number of comparisons. Only a lost
// connection tears a write, so while a cluster forms without one, the comparisons wait for its joins.
//
// A node without a VM asks the holders itself. A companion has its VM ask, which can also read a plain OTP node's table:
//
//   remora_claims:survey([Holder], all | [Name], #{Holder => Digest}, [Node])  ->  {[{Holder, Listing}], [{Name, Pid}]}
//
// The pairs are the VM's rows for those holders and names.
#pragma once

#include "global/queries.hpp"
#include "global/verdict.hpp"

#include <boost/unordered/unordered_flat_map.hpp>
#include <boost/unordered/unordered_flat_set.hpp>

#include <functional>
#include <map>
#include <optional>
#include <set>

namespace remora::global {

class reconciler {
public:
  explicit reconciler(state& s) : s_(s) {}
  std::function<void(etf::atom const&)> on_half_joined; // This node knows it, but is unknown there.
  std::function<void(etf::atom const&)> rejoin;         // With a native node, so that a policy decides.

  void compare_with(etf::atom const& holder);
  void unsettled();
  void on(claims_check const& e);
  void lost(etf::atom const& node); // Its connection.
  void changed(etf::view name);     // In the table of this node, or in its copy of the VM's.
  void follow_joins();
  bool is_native(etf::atom const& node) const { return natives_.contains(node); }
  bool heard(etf::view message);
  void wake();
  std::optional<base::time_point> next_deadline() const;

private:
  enum class phase : std::uint8_t { idle, surveying, pausing, rechecking, locking, confirming };
  struct look {
    base::time_point due;
    unsigned tries = 0;
  };
  struct agreement {
    std::uint64_t of_claims;
    std::uint64_t of_table;
  };
  using name_set = boost::unordered_flat_set<etf::term, term_hash, term_equal>;
  // For each name, a digest of the claims and rows that disagree.
  using differences = boost::unordered_flat_map<etf::term, std::uint64_t, term_hash, term_equal>;
  struct round {
    std::map<etf::atom, unsigned> holders{}; // With their earlier tries.
    std::map<etf::atom, listing> listings{};
    names_table vm_rows{};
    std::size_t awaited = 0;
    differences suspects{};
    differences rechecked{};         // As the survey found them, or 0 if the name has changed since.
    std::set<etf::atom> differing{}; // These holders are asked again.
    std::set<etf::atom> settled{};
  };

  void take_turn();
  void begin();
  void ask(std::set<etf::atom> const& holders, etf::view which, bool with_digests);
  void take_survey(etf::view reply);
  void take_listing(etf::atom const& holder, etf::view reply);
  void go_on();
  void find_suspects();
  bool compare(etf::atom const& holder, listing const& listed);
  bool agrees(etf::atom const& holder, std::vector<claim> const& claims, etf::atom const& node);
  void suspect(entry const& row, std::uint64_t weight);
  void pause();
  void recheck();
  void keep_lasting_suspects();
  etf::term suspect_names() const;
  void lock();
  void confirm();
  void repair();
  void repair(etf::term const& name, std::vector<witnessed> const& claims);
  void repair_row(etf::atom const& node, etf::term const& name, std::vector<witnessed> const& claims,
                  name_verdict const& v);
  void resolve(witnessed const& ours, witnessed const& theirs);
  void end();

  std::vector<etf::atom> tables() const;
  names_table const& table_of(etf::atom const& node) const;
  bool vouches(etf::atom const& holder, etf::atom const& node) const;
  bool is_local(etf::atom const& node) const { return node == s_.us || node == vm_; }
  etf::term requester() const;
  void tell_vm(etf::view request);

  state& s_;
  std::optional<etf::atom> vm_;
  std::map<etf::atom, look> looks_;
  std::map<etf::atom, agreement> agreed_;
  std::optional<base::time_point> turn_at_;
  std::optional<base::time_point> lost_at_;
  std::optional<base::time_point> deferred_until_;
  etf::atom last_turn_;
  std::set<etf::atom> natives_;
  std::set<etf::atom> mute_; // Their last survey had no answer, so the lock does not wait for one.

  phase phase_ = phase::idle;
  round round_;
  base::time_point deadline_{};
  queries<etf::atom> asked_{s_, rpc_server};
  queries<etf::atom> locked_{s_, server_name};
};

} // namespace remora::global
