// The named elections that stand for shards and their hosts. Nodes of all releases read them, so the format is fixed:
//
//   $remora/shard/COUNT/NUMBER/KIND
//   $remora/host/COUNT/VM/KIND
#pragma once

#include "shard/types.hpp"

#include <optional>
#include <string>
#include <string_view>

namespace remora::shard {

struct election_name {
  std::string kind;
  number count = 0;
  number shard = 0;
  std::string vm{}; // Only a host's name has one.
};

std::string to_text(election_name const& name);
std::optional<election_name> parse_name(std::string_view text);

} // namespace remora::shard
