// prevent_overlapping_partitions (global.erl; protocol.md 7.9): whoever loses a connection tells all others,
// and they drop the node that was lost, so that what remains connected is connected completely.
//
// A node that ends is lost by all, each at its own moment, and OTP drops at once, with a warning, whom somebody
// else has lost a moment earlier. So native nodes wait: they drop whom they have not lost themselves by then,
// and they tell OTP's nodes only what those have not noticed by then. Every OTP node passes each report on to all others,
// so a native node makes no report of its own where it can pass on another's, and passes on one for each node that it has lost.
//
// A companion reports no loss of its own, because every node would then drop a healthy VM. If the host is cut off, its VM reports
// that. Nor is a companion dropped for a third node's report while its VM is a member: that node may be a visitor which only
// the VM admits, and would report it again after each join. The companion redials what it has lost (mesh.hpp).
//
// The node beside a VM that does not listen only dials. Each node that is introduced to it therefore fails to connect, and
// reports that just before it is dialled. Such a node makes no report, and none about it counts.
//
// A node that was paused loses all its connections at once, and its reports would make everybody drop healthy nodes. So a report
// stays in the partition that it is about: it is neither accepted from a node that has not begun to join, nor passed to a
// node that connected after it. Nor can a node that is still joining have a member dropped: the join connects the two again,
// and reports it if that fails.
#pragma once

#include "base/lapsing_map.hpp"
#include "global/state.hpp"

#include <deque>
#include <functional>
#include <map>
#include <optional>

namespace remora::global {

class partitions {
public:
  explicit partitions(state& s);
  std::function<void(etf::atom const&)> forget; // session, known, pending, synced

  bool on() const { return s_.opts.prevent_overlapping_partitions; }
  void connected(etf::atom const& node);
  void lost(etf::atom const& node);        // nodedown
  void not_reached(etf::atom const& node); // it was introduced: others have it
  void part(etf::atom const& node);        // before its connection is closed because somebody wants so
  void leave(etf::atom const& node);       // the same, whether it is known or not
  void on_lost_connection(etf::view message);
  void on_remove_connection(etf::atom const& node);
  // OTP would have dropped this node already. Until the wait is over, it must not write names here.
  bool is_reported(etf::atom const& node) const;
  void wake();
  std::optional<base::time_point> next_deadline() const;
  std::size_t remembered() const { return seen_.size(); }

private:
  using key = std::pair<etf::atom, etf::atom>; // who has lost whom
  struct report {
    etf::term incarnation;
    std::int64_t operation;
  };
  struct doubt { // whether the second of them has ended, or only the connection between the two
    key pair;
    base::time_point since;
    etf::term message;
    bool was_joined = false; // The node to drop was a connected member when the report came.
  };
  using unaware = std::map<etf::atom, std::vector<etf::atom>>; // who has not noticed it, by who is lost
  std::optional<doubt> drop(etf::atom const& node);            // what is to be said of it, if anything
  void settle(unaware& of);
  void settle(doubt const& d, unaware& of);
  void forget_told(etf::atom const& node);
  bool stays_with_its_vm(key const& loss) const;
  bool is_redundant(doubt const& d) const;
  std::vector<etf::atom> who_has(etf::atom const& lost) const;
  bool has_lost(etf::atom const& node, etf::atom const& lost) const {
    return gone_.find({node, lost}) != nullptr;
  }
  // A VM that hangs is dropped like any other node: its companion does not follow it out of the cluster.
  bool is_ours(etf::atom const& node) const {
    return node == s_.us || (s_.nodes.is_app(node) && !s_.app_hangs);
  }
  etf::atom const& node_to_drop(key const& loss) const {
    return is_ours(loss.second) ? loss.first : loss.second;
  }
  bool is_joined(etf::atom const& node) const { return s_.nodes.is_up(node) && s_.nodes.is_known(node); }
  bool connected_after(etf::atom const& node, base::time_point time) const;
  void request_part(etf::atom const& removed);

  state& s_;
  std::uint64_t incarnation_;
  std::int64_t operation_ = 0;
  base::lapsing_map<key, report> seen_;
  base::lapsing_map<key, bool> gone_;       // for whom somebody is gone: they said so, or told others of it
  base::lapsing_map<etf::atom, bool> told_; // All others have had a report about these from this node.
  std::deque<doubt> doubts_;                // in order
  std::map<etf::atom, base::time_point> connected_at_;
};

} // namespace remora::global
