// std::from_chars for a double, which libc++ has only from macOS 26 on.
#pragma once

#include <optional>
#include <string_view>

namespace remora::base {

// All of the text must be [-]DIGITS[.DIGITS][e[+-]DIGITS], where one side of the point may be empty. The locale has no effect.
// A number that is too large for a double, or too small to differ from zero, is none.
std::optional<double> read_double(std::string_view text);

} // namespace remora::base
