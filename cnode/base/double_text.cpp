#include "base/double_text.hpp"

#include "os/c_locale.hpp"

#include <cerrno>
#include <cmath>
#include <string>

namespace remora::base {

std::optional<double> read_double(std::string_view text) {
  // strtod_l() would also take leading blanks, a plus sign, hexadecimal digits, inf and nan.
  if (text.empty() || text.starts_with('+') || text.find_first_not_of("0123456789.eE+-") != text.npos)
    return std::nullopt;
  std::string const terminated(text);
  char* end = nullptr;
  errno = 0;
  double const value = ::strtod_l(terminated.c_str(), &end, os::c_locale());
  if (*end != '\0' || std::isinf(value) || (value == 0 && errno == ERANGE)) return std::nullopt;
  return value;
}

} // namespace remora::base
