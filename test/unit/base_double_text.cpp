#include "base/double_text.hpp"

#include <doctest/doctest.h>

#include <bit>
#include <charconv>
#include <cstdint>
#include <string>

namespace remora::base_double_text_test {

TEST_CASE("double text: it reads what std::from_chars reads as a finite number") {
  for (std::string const text : {"0",
                                 "-0.0",
                                 "1.5",
                                 ".5",
                                 "5.",
                                 "0.1",
                                 "1e3",
                                 "1E+3",
                                 "123.456e-2",
                                 "4.9e-324",
                                 "1.7976931348623157e308",
                                 "2.2250738585072011e-308",
                                 "1e309",
                                 "1e-400",
                                 "0e99999999999999999999",
                                 "1e99999999999999999999",
                                 "",
                                 ".",
                                 "-",
                                 "+1",
                                 " 1",
                                 "1 ",
                                 "1e",
                                 "1e+",
                                 "1.2.3",
                                 "0x10",
                                 "1,5"}) {
    double wanted = 0;
    auto const [end, error] = std::from_chars(text.data(), text.data() + text.size(), wanted);
    auto const got = base::read_double(text);
    CHECK_MESSAGE(got.has_value() == (error == std::errc() && end == text.data() + text.size()), text);
    if (got) CHECK_MESSAGE(std::bit_cast<std::uint64_t>(*got) == std::bit_cast<std::uint64_t>(wanted), text);
  }
  for (auto const* const text : {"inf", "-infinity", "nan", "0x1p3"}) CHECK(!base::read_double(text));
}

} // namespace remora::base_double_text_test
