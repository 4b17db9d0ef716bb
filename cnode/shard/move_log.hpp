// Sums up the changes of owners, so that a deploy gives a few sentences instead of a line for each shard.
#pragma once

#include "shard/types.hpp"

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace remora::shard {

class move_log {
public:
  void observe(std::vector<route> const& routes, base::time_point now);
  void flush_if_due(std::string const& kind, base::time_point now, effects& out);
  std::optional<base::time_point> next_deadline() const;

private:
  std::map<number, std::string> last_vms_;
  std::map<std::pair<std::string, std::string>, std::size_t> moves_; // The key is the old VM and the new one.
  base::time_point first_at_{};
  base::time_point last_at_{};
};

} // namespace remora::shard
