// The two parts of a node's name, basename@host. Without an @ all of it is the basename.
#pragma once

#include <string>
#include <string_view>

namespace remora::base {

inline std::string_view basename_of(std::string_view node) { return node.substr(0, node.find('@')); }

inline std::string_view host_of(std::string_view node) {
  auto const at = node.find('@');
  return at == std::string_view::npos ? std::string_view() : node.substr(at + 1);
}

inline constexpr std::string_view companion_suffix =
    "_remora"; // erl/src/companion/remora_service_options.erl

// It is empty unless the node has a companion's default name.
inline std::string vm_of_companion(std::string_view node) {
  auto const name = basename_of(node);
  if (!name.ends_with(companion_suffix)) return {};
  return std::string(node).erase(name.size() - companion_suffix.size(), companion_suffix.size());
}

inline std::string default_companion_of(std::string_view vm) {
  return std::string(vm).insert(basename_of(vm).size(), companion_suffix);
}

} // namespace remora::base
