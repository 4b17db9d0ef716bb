// A check that runs before the TOML parser. toml++ limits nested values, but recurses once for each part of a dotted
// key, so a long one overflows the stack.
#pragma once

#include "base/text_file.hpp"

#include <cstddef>
#include <optional>
#include <string_view>

namespace remora::base {

// Finds the first key with more than `depth_max` parts, or value inside more than `depth_max` brackets.
std::optional<text_error> find_deep_nesting(std::string_view toml, std::size_t depth_max);

} // namespace remora::base
