// The modules that `PROGRAM --describe` prints.
#pragma once

#include "node/functions.hpp"

#include <string>
#include <string_view>
#include <vector>

namespace remora::cli {

// Both throw std::runtime_error if two functions or types would get the same name.
std::string gleam_module(std::string_view program, std::vector<node::function_signature> const& functions);
std::string erlang_module(std::string_view program, std::vector<node::function_signature> const& functions);

} // namespace remora::cli
