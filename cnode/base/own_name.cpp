#include "base/own_name.hpp"

#include "base/node_name.hpp"
#include "base/utf8.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::base {

std::optional<std::string> find_wrong_in_own_name(std::string_view node) {
  auto const allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-';
  };
  if (!std::ranges::all_of(basename_of(node), allowed))
    return fmt::format(
        "{} is not a valid node name; OTP allows only ASCII letters, digits, _ and - before the @", node);
  for (auto host = host_of(node); !host.empty();) {
    auto const c = first_code_point(host);
    if (c.size == 0 || c.value <= ' ' || c.value > 0xff)
      return fmt::format(
          "{} is not a valid node name; OTP allows only Latin-1 characters, and no spaces, after the @",
          node);
    host.remove_prefix(c.size);
  }
  return std::nullopt;
}

} // namespace remora::base
