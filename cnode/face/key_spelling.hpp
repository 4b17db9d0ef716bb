// Reads the key of an entity as a person types it: in Erlang, Elixir or Gleam, or as a bare text.
#pragma once

#include "etf/term.hpp"

#include <string_view>
#include <vector>

namespace remora::face {

struct key_readings {
  std::vector<etf::term> terms; // They differ from each other, and the most likely comes first.
  // The text may stand for a key that is not among them, so finding none proves nothing.
  bool is_doubtful = false;
};

key_readings read_key(std::string_view typed);

} // namespace remora::face
