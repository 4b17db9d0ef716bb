// Finds missing connections for the dialler, whoever closed them.
// `global` needs every member connected to every other, but OTP connects two
// nodes only when their partitions join, and discovery dials only the nodes that it lists. Partition prevention can close any
// other connection for good, and then two companions give the same name to two processes.
//
// So this node compares its connections with the members that others know (`get_known`, protocol.md 7.2):
//
//   - A companion connects to every member that its VM knows. The application decides the shape of the cluster.
//   - While discovery runs, the node also asks one other member at a time, and has its VM connect to the members that only
//     the companion knows.
//   - It has its VM do that once after it has itself joined a lost node. That node takes the VM and the other members for
//     one partition, so no later join would introduce them to each other.
//
// It compares shortly after each change and then with exponential backoff, for as long as it runs. A node that the owner or
// discovery disconnected on purpose is left alone until it connects again; `{apart, 1, Node}` asks a native peer to do the same.
#pragma once

#include "global/queries.hpp"

#include <map>
#include <optional>
#include <set>
#include <vector>

namespace remora::global {

struct missing_link {
  etf::atom from; // This node or its VM.
  etf::atom to;
  friend bool operator==(missing_link const&, missing_link const&) = default;
};

class mesh {
public:
  explicit mesh(state& s) : s_(s) {}

  void unsettled(); // A connection or the set of members has changed.
  void rejoined();
  void set_discovery(discovery_state now);
  void connected(etf::atom const& node) { apart_.erase(node); }
  void keep_apart(etf::atom const& node);
  bool is_kept_apart(etf::atom const& node) const { return apart_.contains(node); }
  bool heard(etf::view message);
  void wake();
  std::optional<base::time_point> next_deadline() const { return next_; }

  // The links of this node and its VM that were missing in two comparisons in a row.
  std::vector<missing_link> missing() const;

private:
  using absences = std::map<etf::atom, unsigned>; // How many comparisons in a row missed each node.

  void ask(etf::atom const& node);
  std::optional<etf::atom> any_member();
  void compare(etf::atom const& with, std::set<etf::atom> const& members);
  void compare_app(etf::atom const& app, std::set<etf::atom> const& members);
  void remember_apart(etf::atom const& node);

  state& s_;
  std::optional<base::time_point> next_;
  base::duration backoff_{};
  queries<etf::atom> asked_{s_, server_name};
  std::set<etf::atom> apart_;
  absences missing_here_;
  absences missing_in_app_;
  bool has_rejoined_ = false; // Since the last comparison with the VM.
};

} // namespace remora::global
