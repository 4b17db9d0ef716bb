// The settings of native scopes.
#include "scope/types.hpp"

#include <array>

namespace remora::scope {

namespace {
constexpr std::array<std::string_view, 2> policies{"keep_first", "keep_last"};
} // namespace

std::vector<base::setting> settings_of(options& o) {
  return {
      {.key = "conflict",
       .at = base::enumerator_at(o.conflict),
       .help = "Which holder keeps a name that was registered on both sides of a partition",
       .words = policies},
      {.key = "grace",
       .at = &o.grace,
       .help = "How long a disconnected node's entries are kept",
       .fits = {0, 3'600}},
      {.key = "claim_wait",
       .at = &o.claim_wait,
       .help = "How long a registration waits for an unresponsive node",
       .fits = {0.05, 60}},
  };
}

} // namespace remora::scope
