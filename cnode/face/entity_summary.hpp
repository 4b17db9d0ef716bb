// Merges what the nodes have reported about one kind of entities.
#pragma once

#include "face/record.hpp"
#include "shard/types.hpp"

#include <array>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

inline constexpr std::array<std::string_view, 6> key_measures{
    "queue", "restarts", "failed_starts", "expired_calls", "dropped_messages", "store_failures"};

// This part needs no other node, so `remora status` has it too.
record kind_record(shard::kind_status const& kind);

// `answers` has the result of remora:entity_troubles/1 for each companion that gave one.
etf::term summarise_kind(shard::kind_status const& kind, std::vector<shard::route> const& routes,
                         std::map<std::string, etf::term> const& answers);

} // namespace remora::face
