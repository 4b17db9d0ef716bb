// The leader's part for one kind: it chooses a host for each shard that needs one, and evens out the shares.
//
// It remembers only the moves in flight. A shard stays with its holder unless the planner moves it, and the planner rebalances
// only while every shard has a holder. So a new leader moves nothing, even while its table is incomplete.
#pragma once

#include "shard/messages.hpp"
#include "shard/rollout.hpp"
#include "shard/table.hpp"

#include <map>
#include <optional>
#include <set>
#include <string>

namespace remora::shard {

class planner {
public:
  using assignments = std::map<std::string, wire::assignment>; // The key is the node.

  // From `table_is_whole_at` on, no node can hold a shard that the table does not show.
  planner(std::string kind, std::size_t expected_hosts, base::time_point table_is_whole_at);

  // It returns the assignments that have changed, or that are due again.
  assignments plan(table const& rows, base::time_point now, std::optional<rollout::progress> deploy = {});
  std::optional<base::time_point> next_deadline() const { return base::earliest(repeat_at_, waits_until_); }

private:
  struct move {
    std::string to;
    std::uint64_t from_token = 0; // It is 0 if no host held the shard.
    base::time_point began{};
  };
  using shares = std::map<std::string, std::vector<number>>;

  void note_hosts(table const& rows, base::time_point now);
  // A late host gets only the shards that no other host can take.
  static bool is_late(table const& rows, std::string const& host);
  bool has_waited(base::time_point until, base::time_point now);
  base::time_point cold_start_time() const;
  table::row const* staying_owner(table const& rows, number shard) const;
  void choose_moves(table const& rows, base::time_point now);
  shares::value_type& next_owner(table const& rows, shares& all) const;
  static bool is_full_for_trial(table const& rows, shares::value_type const& share);
  void rebalance(table const& rows, shares& all, base::time_point now);
  assignments wanted(table const& rows) const;

  std::string kind_;
  std::size_t expected_hosts_;
  base::time_point table_is_whole_at_;
  number count_ = 0;
  std::set<std::string> hosts_;
  base::time_point first_joined_{};
  base::time_point last_joined_{};
  std::set<std::string> new_hosts_; // It is empty outside a rolling deploy.
  base::time_point deploy_ends_{};
  std::map<number, move> moves_;
  assignments sent_;
  std::optional<base::time_point> repeat_at_;
  std::optional<base::time_point> waits_until_;
};

} // namespace remora::shard
