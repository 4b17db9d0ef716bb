#include "base/double_text.hpp"

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <cstdlib>
#include <string>

namespace remora::base {

namespace {

constexpr std::int64_t exponent_max = 1'000'000'000'000; // Any greater one has the same result.

bool skip_one_of(std::string_view& text, std::string_view characters) {
  bool const found = !text.empty() && characters.find(text.front()) != std::string_view::npos;
  if (found) text.remove_prefix(1);
  return found;
}

std::string_view take_digits(std::string_view& text) {
  auto const taken = text.substr(0, text.find_first_not_of("0123456789"));
  text.remove_prefix(taken.size());
  return taken;
}

std::optional<std::int64_t> take_exponent(std::string_view& text) {
  if (!skip_one_of(text, "eE")) return 0;
  bool const is_negative = text.starts_with('-');
  skip_one_of(text, "+-");
  auto const written = take_digits(text);
  if (written.empty()) return std::nullopt;
  std::int64_t exponent = 0;
  for (char const c : written) exponent = std::min(10 * exponent + (c - '0'), exponent_max);
  return is_negative ? -exponent : exponent;
}

} // namespace

// strtod gets the number without its point, which is all that depends on the locale.
std::optional<double> read_double(std::string_view text) {
  bool const is_negative = skip_one_of(text, "-");
  std::string mantissa(take_digits(text));
  auto const fraction = skip_one_of(text, ".") ? take_digits(text) : std::string_view();
  mantissa += fraction;
  auto const exponent = take_exponent(text);
  if (mantissa.empty() || !exponent || !text.empty()) return std::nullopt;
  auto const plain = mantissa + "e" + std::to_string(*exponent - std::ssize(fraction));
  double const value = std::strtod(plain.c_str(), nullptr);
  bool const has_vanished = value == 0 && mantissa.find_first_not_of('0') != std::string::npos;
  if (!std::isfinite(value) || has_vanished) return std::nullopt;
  return is_negative ? -value : value;
}

} // namespace remora::base
