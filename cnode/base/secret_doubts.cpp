#include "base/secret_doubts.hpp"

#include <boost/algorithm/string/predicate.hpp>
#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace remora::base {

namespace {

bool is_digit(char c) { return c >= '0' && c <= '9'; }
bool is_capital(char c) { return c >= 'A' && c <= 'Z'; }
bool is_letter(char c) { return is_capital(c) || (c >= 'a' && c <= 'z'); }
bool is_alphanumeric(char c) { return is_letter(c) || is_digit(c); }
bool has_blank(std::string_view text) { return text.find_first_of(" \t") != std::string_view::npos; }

// Letters with a vowel, in lower case, in capitals or in CamelCase.
bool is_word(std::string_view part) {
  auto const both_capital = [](char a, char b) { return is_capital(a) && is_capital(b); };
  return std::ranges::all_of(part, is_letter) &&
         part.find_first_of("aeiouyAEIOUY") != std::string_view::npos &&
         (std::ranges::all_of(part, is_capital) ||
          std::ranges::adjacent_find(part, both_capital) == part.end());
}

// Words and numbers between punctuation, such as rotated-2026-12-01, or a rule of dashes. Generated keys mix letters and
// digits instead.
bool is_made_of_words(std::string_view text) {
  constexpr std::size_t abbreviation_max = 2; // Such as v2.
  while (!text.empty() && !is_alphanumeric(text.front())) text.remove_prefix(1);
  while (!text.empty() && !is_alphanumeric(text.back())) text.remove_suffix(1);
  if (text.empty()) return true;
  constexpr std::string_view separators = "-_./:@";
  if (!std::ranges::all_of(
          text, [=](char c) { return is_alphanumeric(c) || separators.find(c) != separators.npos; }))
    return false;
  std::size_t words = 0;
  std::size_t abbreviations = 0;
  while (!text.empty()) {
    std::string_view const part(text.begin(), std::ranges::find_if_not(text, is_alphanumeric));
    text.remove_prefix(std::min(part.size() + 1, text.size()));
    if (std::ranges::all_of(part, is_digit)) continue;
    if (part.size() > abbreviation_max && !is_word(part)) return false;
    ++(part.size() > abbreviation_max ? words : abbreviations);
  }
  return words > 0 && words >= abbreviations;
}

bool starts_with_date(std::string_view text) {
  constexpr std::string_view form = "0000-00-00";
  auto const fits = [](char wanted, char c) { return wanted == '0' ? is_digit(c) : c == wanted; };
  return std::ranges::equal(form, text.substr(0, form.size()), fits);
}

bool looks_written(std::string_view value) {
  return has_blank(value) || is_made_of_words(value) || starts_with_date(value);
}

// Such as `key1 KEY` or `KEY // old`.
bool has_note_beside_key(std::string_view value) {
  constexpr std::size_t key_min = 20;
  auto const is_key = [](std::string_view word) { return word.size() >= key_min && !looks_written(word); };
  return has_blank(value) && (is_key(value.substr(0, value.find_first_of(" \t"))) ||
                              is_key(value.substr(value.find_last_of(" \t") + 1)));
}

bool looks_like_heading(std::string_view value) {
  return looks_written(value) &&
         (has_blank(value) || !is_alphanumeric(value.front()) || value.ends_with(':'));
}

bool starts_with_any(std::string_view text, std::initializer_list<std::string_view> starts) {
  return std::ranges::any_of(starts, [text](auto start) { return text.starts_with(start); });
}

// A generated password may contain = too, so the part before it has to look like the name of a variable.
bool is_assignment(std::string_view value) {
  if (value.starts_with("export ")) value = trim(value.substr(value.find(' ')));
  auto const sign = std::min(value.find('='), value.find(": "));
  if (sign == std::string_view::npos || value.find_first_not_of("=: ", sign) == std::string_view::npos)
    return false;
  auto const name = trim(value.substr(0, sign));
  if (has_blank(name) || std::ranges::none_of(name, is_letter) || !is_made_of_words(name)) return false;
  constexpr std::array<std::string_view, 5> subjects{"key", "secret", "token", "cookie", "pass"};
  auto const is_of_variable = [](char c) { return is_capital(c) || c == '_'; };
  return std::ranges::any_of(subjects, [name](auto subject) { return boost::icontains(name, subject); }) ||
         (name.find('_') != std::string_view::npos && std::ranges::all_of(name, is_of_variable));
}

char const* find_mistake(std::string_view value) {
  if (starts_with_any(value, {"\u201c", "\u201d", "\u2018", "\u2019", "\u201e", "\u00ab"}))
    return "the value is in curly quotes; remove them";
  if (is_assignment(value)) return "this looks like NAME=value; leave only the value";
  if (starts_with_any(value, {";", "//", "%%"}) && looks_written(value))
    return "this looks like a comment; start comments with #";
  return nullptr;
}

bool is_marked_literal(text_line const& line, std::span<text_line const> all) {
  auto const found = std::ranges::lower_bound(all, line.number, {}, &text_line::number);
  return found != all.begin() && trim(std::prev(found)->text) == literal_mark;
}

doubt doubt_about(text_line const& line, std::string_view cause, bool is_error) {
  return {.where = {line.number, fmt::format("{}, or if it is meant as it stands, put the line `{}` above it",
                                             cause, literal_mark)},
          .is_error = is_error};
}

bool has_generated_line(std::span<text_line const> values) {
  return std::ranges::any_of(values, [](auto const& line) { return !looks_written(line.text); });
}

} // namespace

bool is_likely_title(text_line const& line, std::span<text_line const> values) {
  return looks_written(line.text) && has_generated_line(values);
}

bool is_likely_generated(text_line const& line) { return has_generated_line({&line, 1}); }

std::optional<doubt> find_doubt(std::span<text_line const> values, std::span<text_line const> all) {
  bool const has_generated = has_generated_line(values);
  std::optional<doubt> warning;
  for (auto const& line : values) {
    if (line.text.empty() || is_marked_literal(line, all)) continue;
    if (auto const* const mistake = find_mistake(line.text)) return doubt_about(line, mistake, true);
    if (!warning && has_note_beside_key(line.text))
      warning = doubt_about(
          line, "the whole line is the secret, with the words beside the key; put notes after #", false);
    if (values.size() == 1 || !looks_written(line.text)) continue;
    constexpr std::string_view cause = "this may be a title and not a secret; start comments with #";
    if (has_generated && looks_like_heading(line.text)) return doubt_about(line, cause, true);
    if (!warning) warning = doubt_about(line, cause, false);
  }
  return warning;
}

} // namespace remora::base
