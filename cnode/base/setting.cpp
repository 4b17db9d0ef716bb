#include "base/setting.hpp"

#include "base/double_text.hpp"
#include "base/duration_text.hpp"
#include "base/overload.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <limits>
#include <type_traits>
#include <utility>

namespace remora::base {

namespace {

template <class T>
constexpr bool is_whole = std::is_integral_v<T> && !std::is_same_v<T, bool>;

double per_second(time_unit unit) { return unit == time_unit::seconds ? 1 : 1'000; }

std::string number(double n) {
  return n == std::floor(n) && std::abs(n) < 1e15 ? fmt::format("{}", static_cast<std::int64_t>(n))
                                                  : fmt::format("{}", n);
}

std::string range_of(setting const& s, double scale = 1, std::string_view unit = "") {
  auto out = fmt::format("{} to {}{}", number(s.fits.from * scale), number(s.fits.to * scale), unit);
  return s.zero.empty() ? out : fmt::format("{}, or 0: {}", out, s.zero);
}

bool is_time(setting const& s) { return std::holds_alternative<duration*>(s.at); }
bool takes_text(setting const& s) {
  return std::holds_alternative<std::string*>(s.at) || std::holds_alternative<enumerator>(s.at) ||
         std::holds_alternative<std::vector<std::string>*>(s.at);
}
std::string_view name_of(setting const& s, time_unit unit) {
  return !is_time(s) ? "" : unit == time_unit::seconds ? " s" : " ms";
}

bool fits(setting const& s, double value) {
  if (value == 0 && !s.zero.empty()) return true;
  return s.fits.from == s.fits.to || (value >= s.fits.from && value <= s.fits.to);
}

std::string_view kind_of(setting const& s) {
  return std::visit(overload{[](bool*) { return "true or false"; }, [](double*) { return "a number"; },
                             [](duration*) { return "a number"; }, [](std::string*) { return "a string"; },
                             [](enumerator) { return "a string"; },
                             [](std::vector<std::string>*) { return "a list of strings"; },
                             [](auto*) { return "a whole number"; }},
                    s.at);
}

std::optional<double> as_number(written const& v) {
  if (auto const* const whole = std::get_if<std::int64_t>(&v)) return static_cast<double>(*whole);
  if (auto const* const some = std::get_if<double>(&v); some != nullptr && std::isfinite(*some)) return *some;
  return std::nullopt;
}

auto find_word(setting const& s, std::string_view text) {
  return std::find(s.words.begin(), s.words.end(), text);
}

// False: it is not right.
struct assigner {
  setting const& s;
  written const& value;
  time_unit unit;

  bool operator()(bool* at) const {
    auto const* const b = std::get_if<bool>(&value);
    if (b != nullptr) *at = *b;
    return b != nullptr;
  }
  bool operator()(double* at) const {
    auto const n = as_number(value);
    if (!n || !fits(s, *n)) return false;
    *at = *n;
    return true;
  }
  bool operator()(duration* at) const {
    constexpr double nanoseconds = 1e9;
    constexpr double seconds_max = 1e9; // what a duration holds, and a range may leave open
    auto const n = as_number(value);
    if (!n) return false;
    double const seconds = *n / per_second(unit);
    if (seconds < 0 || seconds > seconds_max || !fits(s, seconds)) return false;
    *at = duration(std::llround(seconds * nanoseconds));
    return true;
  }
  bool operator()(std::string* at) const {
    auto const* const text = std::get_if<std::string>(&value);
    if (text == nullptr) return false;
    if (!s.words.empty() && !text->empty() && find_word(s, *text) == s.words.end()) return false;
    *at = *text;
    return true;
  }
  bool operator()(std::vector<std::string>* at) const {
    if (auto const* const one = std::get_if<std::string>(&value))
      return *at = {*one}, true; // for a single one
    auto const* const all = std::get_if<std::vector<std::string>>(&value);
    if (all != nullptr) *at = *all;
    return all != nullptr;
  }
  bool operator()(enumerator e) const {
    auto const* const text = std::get_if<std::string>(&value);
    auto const found = text != nullptr ? find_word(s, *text) : s.words.end();
    if (found == s.words.end()) return false;
    *e.at = static_cast<std::uint8_t>(found - s.words.begin());
    return true;
  }
  template <class Int>
  requires is_whole<Int>
  bool operator()(Int* at) const {
    auto const* const n = std::get_if<std::int64_t>(&value);
    if (n == nullptr || !std::in_range<Int>(*n) || !fits(s, static_cast<double>(*n))) return false;
    *at = static_cast<Int>(*n);
    return true;
  }
};

// What is there, where it is a number; a time in s.
struct number_at {
  std::optional<double> operator()(duration* at) const { return std::chrono::duration<double>(*at).count(); }
  std::optional<double> operator()(double* at) const { return *at; }
  std::optional<double> operator()(enumerator) const { return std::nullopt; }
  template <class T>
  std::optional<double> operator()(T* at) const {
    if constexpr (is_whole<T>) return static_cast<double>(*at);
    return std::nullopt;
  }
};

std::optional<std::string> assign_duration_text(setting const& s, std::string const& text,
                                                double unit_seconds) {
  auto const seconds = parse_seconds(text);
  if (!seconds) return R"(must be a number, or a duration with a unit such as "5s" or "200ms")";
  constexpr double whole_max = 1e15;
  double const amount = *seconds / unit_seconds;
  std::string_view const unit = unit_seconds == 1 ? " s" : " us";
  if (!is_time(s) && std::abs(amount - std::round(amount)) > 1e-6)
    return fmt::format("{} must be a whole number of{}", text, unit);
  auto const value =
      is_time(s) ? written(amount) : written(std::int64_t{std::llround(std::min(amount, whole_max))});
  if (std::visit(assigner{s, value, time_unit::seconds}, s.at)) return std::nullopt;
  if (s.fits.from == s.fits.to) return fmt::format("{} is too large", text);
  return fmt::format("{} is out of range; {}", text, range_of(s, 1, unit));
}

} // namespace

std::optional<std::string> assign(setting const& s, written const& value, time_unit unit) {
  if (s.is_given != nullptr) *s.is_given = true;
  if (auto const* const text = std::get_if<std::string>(&value);
      text != nullptr && unit == time_unit::seconds)
    if (auto const unit_seconds = seconds_per_unit(s)) return assign_duration_text(s, *text, *unit_seconds);
  if (std::visit(assigner{s, value, unit}, s.at)) return std::nullopt;
  if (auto const* const text = std::get_if<std::string>(&value); text != nullptr && !s.words.empty())
    return fmt::format("{} is unknown; there {}: {}", *text, s.words.size() == 1 ? "is" : "are",
                       fmt::join(s.words, ", "));
  bool const whole = std::holds_alternative<std::int64_t>(value);
  bool const takes_all = std::holds_alternative<double*>(s.at) || is_time(s);
  auto const n = as_number(value);
  if (!n || !std::visit(number_at{}, s.at) || (!whole && !takes_all))
    return fmt::format("must be {}", kind_of(s));
  if (s.fits.from == s.fits.to) return fmt::format("{} is too large, or below 0", number(*n));
  bool const fits_as_milliseconds =
      unit == time_unit::seconds && seconds_per_unit(s) == 1.0 && fits(s, *n / 1'000);
  return fmt::format("{} is out of range; {}{}", number(*n),
                     range_of(s, is_time(s) ? per_second(unit) : 1, name_of(s, unit)),
                     fits_as_milliseconds ? fmt::format(R"(; write "{}ms" for milliseconds)", number(*n))
                                          : "");
}

written unfit_for(setting const& s) { return takes_text(s) ? written(false) : written(std::string()); }

written as_written(setting const& s, std::string const& text) {
  if (takes_text(s)) return text;
  if (std::holds_alternative<bool*>(s.at))
    return text == "true" ? written(true) : text == "false" ? written(false) : text;
  auto const* const end = text.data() + text.size();
  std::int64_t whole = 0;
  if (auto const r = std::from_chars(text.data(), end, whole); r.ec == std::errc() && r.ptr == end)
    return whole;
  if (auto const some = read_double(text)) return *some;
  return text;
}

std::optional<wrong_option> find_wrong(std::vector<setting> const& all, time_unit unit) {
  for (auto const& s : all) {
    auto const value = std::visit(number_at{}, s.at);
    if (!value || (std::isfinite(*value) && fits(s, *value))) continue;
    double const scale = is_time(s) ? per_second(unit) : 1;
    return wrong_option{std::string(s.key),
                        fmt::format("{}{} is not between {} and {}", number(*value * scale), name_of(s, unit),
                                    number(s.fits.from * scale), number(s.fits.to * scale))};
  }
  return std::nullopt;
}

std::string show_value(setting const& s) {
  auto const quoted = [](std::string_view text) { return fmt::format("\"{}\"", text); };
  return std::visit(overload{[](bool* at) { return std::string(*at ? "true" : "false"); },
                             [](double* at) { return fmt::format("{}", *at); },
                             [](duration* at) { return number(std::chrono::duration<double>(*at).count()); },
                             [&](std::string* at) { return quoted(*at); },
                             [&](std::vector<std::string>* at) {
                               std::vector<std::string> all;
                               for (auto const& one : *at) all.push_back(quoted(one));
                               return fmt::format("[{}]", fmt::join(all, ", "));
                             },
                             [&](enumerator e) { return quoted(s.words[*e.at]); },
                             [](auto* at) { return fmt::format("{}", *at); }},
                    s.at);
}

std::string describe(setting const& s) {
  std::vector<std::string> more;
  if (is_time(s)) more.emplace_back("in s");
  if (s.fits.from != s.fits.to) more.push_back(range_of(s));
  if (!s.words.empty()) more.push_back(fmt::format("{}", fmt::join(s.words, ", ")));
  if (auto const now = show_value(s); now != "\"\"" && now != "[]" && !is_flag(s))
    more.push_back("default " + now);
  return more.empty() ? std::string(s.help) : fmt::format("{} ({})", s.help, fmt::join(more, "; "));
}

std::string value_name(setting const& s) {
  if (!s.value.empty()) return std::string(s.value);
  if (!s.words.empty()) return fmt::format("{}", fmt::join(s.words, "|"));
  if (std::holds_alternative<bool*>(s.at)) return "true|false";
  return std::holds_alternative<std::string*>(s.at) ? "TEXT" : "N";
}

bool is_flag(setting const& s) {
  auto const* const at = std::get_if<bool*>(&s.at);
  return at != nullptr && !**at;
}

} // namespace remora::base
