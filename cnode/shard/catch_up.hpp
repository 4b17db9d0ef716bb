// Decides when a host has caught up with the global names and its native scopes. Until then, its entities would miss running
// services, and broadcast to a part of each group. No time limit applies to either, because a dead member holds up every join of `global`
// for as long as `net_ticktime`.
#pragma once

#include "shard/table.hpp"
#include "shard/types.hpp"

#include <optional>
#include <string>

namespace remora::shard {

// A process that moves here from `from_vm` finds the global names that it found there.
bool has_names_of(std::string const& from_vm, joins const& now);
// The same holds for the shards that the host `own_vm` would get for balance.
bool has_names_of_owners(table const& rows, std::string const& own_vm, joins const& now);

// The companion must have every entry of the scopes as of a moment after the node became a host. Then the VM must have read them
// all. It also waits for its connections to the entries' VMs, because a broadcast is lost if a member's VM hangs before the two
// have met. Only that wait has a limit, because nothing may ever connect them.
class catch_up {
public:
  static constexpr auto meeting_max = std::chrono::seconds(30);

  void restart();
  void observe(replica const& copy, bool is_host, base::time_point now);
  bool is_pending() const { return caught_up_scopes_ < scopes_; }

private:
  std::size_t scopes_ = 0;
  std::size_t caught_up_scopes_ = 0;
  std::optional<std::uint64_t> whole_at_version_;
  std::optional<base::time_point> meet_by_;
};

} // namespace remora::shard
