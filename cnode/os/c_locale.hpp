// The C locale for functions such as strtod_l(), which macOS declares in a header of its own.
#pragma once

#include <clocale>
#include <cstdlib>
#ifdef __APPLE__
#include <xlocale.h>
#endif

namespace remora::os {

inline ::locale_t c_locale() {
  static auto* const locale = ::newlocale(LC_ALL_MASK, "C", nullptr);
  return locale;
}

} // namespace remora::os
