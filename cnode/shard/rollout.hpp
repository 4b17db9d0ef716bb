// Recognises a rolling deploy from the table: an additional host joins, and an older one drains soon after. Until the last old
// host has gone, the planner then gives shards only to new hosts, and does not rebalance.
//
// Tokens grow, so one token tells the new hosts from the old. Every node watches, but only the leader begins a rollout. It tells
// the others, because it is one of the nodes that will be replaced.
#pragma once

#include "shard/table.hpp"

#include <map>
#include <optional>
#include <string>

namespace remora::shard {

class rollout {
public:
  struct progress {
    std::uint64_t first_new_token = 0;
    base::time_point ends{};
  };

  // It returns whether the hosts have changed.
  bool observe(table const& rows, std::string const& own_node, bool leads, base::time_point now);
  void adopt(std::uint64_t first_new_token, base::duration left, base::time_point now);
  std::optional<progress> current(base::time_point now) const;

private:
  void joined(std::string const& node, std::uint64_t token, base::time_point now);
  void departed(std::string const& node, std::uint64_t token, bool may_begin, base::time_point now);

  std::map<std::string, std::uint64_t> hosts_; // It has the token of each node.
  bool was_placed_ = false;
  base::time_point changed_at_{};
  std::string last_departed_;
  base::time_point departed_at_{};
  std::uint64_t first_joined_ = 0; // It is the first token since the last departure, or 0.
  int surplus_ = 0;                // It is negative while departed hosts have not been replaced.
  progress progress_;
};

} // namespace remora::shard
