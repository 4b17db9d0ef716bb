#include "shard/catch_up.hpp"

namespace remora::shard {

void catch_up::restart() {
  caught_up_scopes_ = 0;
  whole_at_version_.reset();
}

void catch_up::observe(replica const& now, bool is_host) {
  scopes_ = now.scopes;
  if (!is_host || !is_pending() || !now.is_whole) return whole_at_version_.reset();
  if (!whole_at_version_) whole_at_version_ = now.sent_version;
  if (now.read_version.value_or(*whole_at_version_) >= *whole_at_version_) caught_up_scopes_ = scopes_;
}

} // namespace remora::shard
