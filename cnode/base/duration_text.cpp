#include "base/duration_text.hpp"

#include "base/double_text.hpp"

#include "base/text_file.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>

namespace remora::base {

namespace {

struct duration_unit {
  std::array<std::string_view, 5> names;
  double microseconds;
};

constexpr std::array<duration_unit, 6> duration_units{{
    {{"us", "\u00b5s", "usec", "microsecond", "microseconds"}, 1},
    {{"ms", "msec", "millis", "millisecond", "milliseconds"}, 1e3},
    {{"s", "sec", "secs", "second", "seconds"}, 1e6},
    {{"m", "min", "mins", "minute", "minutes"}, 60e6},
    {{"h", "hr", "hrs", "hour", "hours"}, 3'600e6},
    {{"d", "day", "days"}, 86'400e6},
}};

std::optional<double> microseconds_in(std::string_view unit) {
  std::string name(trim(unit));
  if (name.empty() || name == "M") return std::nullopt; // A capital M may be months.
  for (char& c : name)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  for (auto const& known : duration_units)
    if (std::ranges::find(known.names, name) != known.names.end()) return known.microseconds;
  return std::nullopt;
}

} // namespace

std::optional<double> parse_seconds(std::string_view text) {
  constexpr std::string_view digits = "0123456789.";
  double microseconds = 0;
  text = trim(text);
  do {
    auto const amount_text = text.substr(0, text.find_first_not_of(digits));
    text.remove_prefix(amount_text.size());
    auto const unit_text = text.substr(0, text.find_first_of(digits));
    text.remove_prefix(unit_text.size());
    auto const amount = read_double(amount_text);
    auto const unit = microseconds_in(unit_text);
    if (!amount || !unit) return std::nullopt;
    microseconds += *amount * *unit;
  } while (!text.empty());
  return std::isfinite(microseconds) ? std::optional(microseconds / 1e6) : std::nullopt;
}

std::optional<std::string> milliseconds_warning(double seconds, double default_seconds) {
  double const suspicious = default_seconds > 0 ? std::min(1'000.0, 100 * default_seconds) : 500;
  if (seconds < suspicious) return std::nullopt;
  return fmt::format(R"({0} means {0} seconds; write "{0}ms" for milliseconds, or "{0}s" to confirm)",
                     seconds);
}

std::optional<std::string> milliseconds_warning(setting const& defaults, written const& value) {
  if (seconds_per_unit(defaults) != 1.0) return std::nullopt;
  double seconds = 0;
  if (auto const* const whole = std::get_if<std::int64_t>(&value)) seconds = static_cast<double>(*whole);
  if (auto const* const real = std::get_if<double>(&value)) seconds = *real;
  if (seconds / 1'000 < defaults.fits.from) return std::nullopt;
  auto const* const time = std::get_if<duration*>(&defaults.at);
  return milliseconds_warning(seconds, time != nullptr ? std::chrono::duration<double>(**time).count() : 0);
}

std::optional<double> seconds_per_unit(setting const& s) {
  if (std::holds_alternative<duration*>(s.at) || s.value == "SECONDS") return 1;
  if (s.value == "MICROSECONDS") return 1e-6;
  return std::nullopt;
}

} // namespace remora::base
