// The groups that remora's package joins for its own use. The commands and the dashboard leave them out.
#pragma once

#include "etf/term.hpp"

#include <string_view>

namespace remora::pg {

// The first element of a singleton's groups (remora_turn_server.erl).
inline constexpr std::string_view singleton_tag = "remora_singleton";

inline bool is_internal_group(etf::view group) {
  if (group.is_atom("remora_together")) return true;
  return group.arity().value_or(0) >= 2 && group.element(0)->is_atom(singleton_tag);
}

} // namespace remora::pg
