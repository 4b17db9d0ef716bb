#include "door/option_terms.hpp"

#include "etf/print.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace remora::door {

namespace {

constexpr std::size_t text_bytes_max = 4'096;
constexpr std::size_t key_bytes_max = 200; // of a key in a complaint
constexpr std::size_t texts_max = 100'000; // of a list; each core has limits of its own

} // namespace

std::optional<std::string> read_text(etf::view v) {
  if (auto const atom = v.atom_text()) return std::string(*atom);
  return v.text(text_bytes_max);
}

std::optional<std::vector<std::string>> read_texts(etf::view v, std::size_t max) {
  auto list = v.list();
  if (!list || list->left() > max) return std::nullopt;
  std::vector<std::string> out;
  while (auto const item = list->next()) {
    auto one = read_text(*item);
    if (!one) return std::nullopt;
    out.push_back(std::move(*one));
  }
  return list->tail().what() == etf::kind::nil ? std::optional(std::move(out)) : std::nullopt;
}

base::result<std::string, std::string> read_given(etf::view v, given const& all) {
  auto const failed = [](char const* why) {
    return base::result<std::string, std::string>(boost::system::in_place_error, why);
  };
  auto pair = v.tuple<2>();
  bool const names_file = pair && (*pair)[0].is_atom("secret_file");
  if (names_file) pair = (*pair)[1].tuple<2>();
  auto const handle = pair && (*pair)[0].is_atom("given") ? (*pair)[1].binary() : std::nullopt;
  if (!handle)
    return failed("paths and secrets are not taken from a request; give them on the command line, in the "
                  "configuration, or on standard input");
  auto found = all.find(base::as_text(*handle));
  if (!found) return failed("nothing was given under this handle");
  if (names_file) return all.secret_in(*found);
  return {boost::system::in_place_value, std::move(*found)};
}

namespace {

// What was sent, as the setting takes it; a term of another kind becomes a value that it refuses.
base::written as_written(base::setting const& s, etf::view v) {
  if (std::holds_alternative<std::string*>(s.at) || std::holds_alternative<base::enumerator>(s.at)) {
    if (auto text = read_text(v)) return std::move(*text);
    return base::unfit_for(s);
  }
  if (std::holds_alternative<std::vector<std::string>*>(s.at)) {
    if (auto texts = read_texts(v, texts_max)) return std::move(*texts);
    return base::unfit_for(s);
  }
  if (auto const flag = v.boolean()) return *flag;
  if (auto const whole = v.integer()) return *whole;
  if (auto const some = v.floating()) return *some;
  return base::unfit_for(s);
}

} // namespace

problem read_option(base::setting const& s, etf::view v, given const& all) {
  if (!s.confidential) return base::assign(s, as_written(s, v), base::time_unit::milliseconds);
  auto found = read_given(v, all);
  if (!found) return found.error();
  return base::assign(s, std::move(*found), base::time_unit::milliseconds);
}

std::optional<base::wrong_option> read_options(etf::view wanted, std::vector<base::setting> const& settings,
                                               given const& all, std::vector<special> const& more) {
  auto const names = [&] {
    std::vector<std::string_view> keys;
    for (auto const& s : settings) keys.push_back(s.key);
    for (auto const& s : more) keys.push_back(s.key);
    return fmt::format("{}", fmt::join(keys, ", "));
  };
  auto map = wanted.map();
  if (!map) return base::wrong_option{"options", fmt::format("a map is expected, with {}", names())};
  while (auto const entry = map->next()) {
    auto const key = entry->key.atom_text();
    auto const is_it = [&](auto const& s) { return key && s.key == *key; };
    auto const setting = std::find_if(settings.begin(), settings.end(), is_it);
    auto const other = std::find_if(more.begin(), more.end(), is_it);
    if (setting == settings.end() && other == more.end()) {
      auto const text = key ? std::string(*key) : etf::print(entry->key, {.bytes_max = key_bytes_max});
      return base::wrong_option{text, fmt::format("there is no {}; there are: {}", text, names())};
    }
    auto wrong =
        setting != settings.end() ? read_option(*setting, entry->value, all) : other->take(entry->value);
    if (wrong) return base::wrong_option{std::string(*key), std::move(*wrong)};
  }
  return std::nullopt;
}

} // namespace remora::door
