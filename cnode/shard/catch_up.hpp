// Decides when a host has caught up with the global names and its native scopes. Until then, its entities would miss running
// services, and broadcast to a part of each group. No time limit applies, because a dead member holds up every join of `global`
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

// The companion must have every entry of the scopes as of a moment after the node became a host, and the VM must be connected
// to the entries' VMs. Then the VM must have read them all.
class catch_up {
public:
  void restart();
  void observe(replica const& now, bool is_host);
  bool is_pending() const { return caught_up_scopes_ < scopes_; }

private:
  std::size_t scopes_ = 0;
  std::size_t caught_up_scopes_ = 0;
  std::optional<std::uint64_t> whole_at_version_;
};

} // namespace remora::shard
