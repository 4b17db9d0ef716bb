// Decides when a new host has caught up with its native scopes. Until then, its entities would broadcast to a part of each group.
//
// The companion must have every entry as of a moment after the node became a host, and the VM must be connected to the
// entries' VMs. Then the VM must have read them all.
#pragma once

#include "shard/types.hpp"

#include <optional>

namespace remora::shard {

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
