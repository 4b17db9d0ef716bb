// The names that a node may give itself.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace remora::base {

// Why `erl` would refuse NAME@HOST as its own name (create_name/3 in net_kernel.erl), or nothing. A VM cannot dial
// such a node, and `global` answers that by disconnecting healthy nodes from each other.
std::optional<std::string> find_wrong_in_own_name(std::string_view node);

} // namespace remora::base
