#include "cli/config_file.hpp"

#include "base/duration_text.hpp"
#include "base/toml_depth.hpp"
#include "base/utf8.hpp"
#include "io/files.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <toml++/toml.h>

#include <algorithm>
#include <new>
#include <optional>

namespace remora::cli {

namespace {

using done = base::result<void, std::string>;
done failed(std::string why) { return {boost::system::in_place_error, std::move(why)}; }

constexpr std::size_t config_bytes_max = 1U << 20U;
constexpr std::size_t config_depth_max = 16;
constexpr std::string_view source_key = "source"; // [[discovery.source]]

std::optional<std::vector<std::string>> texts_of(toml::node const& value) {
  auto const* const list = value.as_array();
  if (list == nullptr) return std::nullopt;
  std::vector<std::string> out;
  for (auto const& item : *list) {
    auto const text = item.value_exact<std::string>();
    if (!text) return std::nullopt;
    out.push_back(*text);
  }
  return out;
}

// nullopt: no setting takes such a value.
std::optional<base::written> as_written(toml::node const& value) {
  if (auto const text = value.value_exact<std::string>()) return *text;
  if (auto const flag = value.value_exact<bool>()) return *flag;
  if (auto const whole = value.value_exact<std::int64_t>()) return *whole;
  if (auto const some = value.value_exact<double>()) return *some;
  if (auto texts = texts_of(value)) return std::move(*texts);
  return std::nullopt;
}

done read_sources(std::string const& path, toml::node const& value, discovery_sources& into) {
  auto const* const list = value.as_array();
  if (list == nullptr || !list->is_array_of_tables())
    return failed(fmt::format("{} line {}: sources are written as [[discovery.source]]", path,
                              value.source().begin.line));
  for (auto const& item : *list) {
    source_table t;
    for (auto const& [key, part] : *item.as_table())
      t.values.emplace_back(key.str(), as_written(part).value_or(false));
    auto found = read_source(t);
    if (!found) return failed(fmt::format("{} line {}: {}", path, item.source().begin.line, found.error()));
    into.configured.push_back(std::move(*found));
  }
  return {boost::system::in_place_value};
}

class reader {
public:
  reader(std::string const& path, settings& into) : path_(path), into_(into), sections_(sections_of(into)) {}

  done read_all(toml::table const& file) {
    for (auto const& [key, value] : file) {
      auto const in = std::find_if(sections_.begin() + 1, sections_.end(),
                                   [name = key.str()](auto const& s) { return s.name == name; });
      auto const read =
          in != sections_.end() ? read_table(*in, value) : read_key(sections_.front(), key.str(), value);
      if (!read) return read;
    }
    return {boost::system::in_place_value};
  }

private:
  done read_table(section const& in, toml::node const& value) {
    auto const* const all = value.as_table();
    if (all == nullptr) return failed(fmt::format("{}: {} is a table, [{}]", place(value), in.name, in.name));
    for (auto const& [key, part] : *all) {
      bool const is_source = in.name == "discovery" && key.str() == source_key;
      auto const read = is_source ? read_sources(path_, part, into_.sources) : read_key(in, key.str(), part);
      if (!read) return read;
    }
    return {boost::system::in_place_value};
  }

  done read_key(section const& in, std::string_view key, toml::node const& value) {
    for (auto const& s : in.all) {
      if (file_name(in, s) != key) continue;
      auto const what = as_written(value);
      if (auto const problem = apply_setting(into_, in, s, what.value_or(base::unfit_for(s)),
                                             fmt::format("{}: {}", place(value), key)))
        return failed(*problem);
      return {boost::system::in_place_value};
    }
    return failed(fmt::format("{}: there is no setting {}; there are: {}", place(value), key, keys_of(in)));
  }

  std::string keys_of(section const& in) const {
    std::vector<std::string> keys;
    for (auto const& s : in.all) keys.push_back(file_name(in, s));
    if (in.name == "discovery") keys.emplace_back(source_key);
    if (in.name.empty())
      for (auto const& s : sections_)
        if (!s.name.empty()) keys.emplace_back(s.name);
    return fmt::format("{}", fmt::join(keys, ", "));
  }

  std::string place(toml::node const& value) const {
    return fmt::format("{} line {}", path_, value.source().begin.line);
  }

  std::string const& path_;
  settings& into_;
  std::vector<section> sections_;
};

// toml++ checks the encoding a block ahead of what it parses, so its own error may name the wrong line.
std::optional<base::text_error> find_bad_encoding(std::string_view text) {
  for (auto const& line : base::lines_of(text))
    if (!base::is_utf8(line.text))
      return base::text_error{line.number, "invalid UTF-8; save the file as UTF-8"};
  return std::nullopt;
}

// What to do about the usual causes of a syntax error in this line.
std::string_view syntax_hint(std::string_view text, std::size_t number) {
  auto const lines = base::lines_of(text);
  auto const found = std::ranges::find(lines, number, &base::text_line::number);
  if (found == lines.end()) return {};
  auto const line = base::trim(found->text.substr(0, found->text.find('#')));
  auto const has = [&](std::string_view part) { return found->text.find(part) != std::string_view::npos; };
  if (line.starts_with('%') || line.starts_with(';') || line.starts_with("//"))
    return "; comments start with #";
  if (base::parse_seconds(line.substr(line.find('=') + 1))) return "; put a duration with a unit in quotes";
  if (has("\u201c") || has("\u2018")) return "; use straight quotes";
  if (has("\u00a0") || has("\u200b")) return "; the line has a no-break or zero-width space";
  return {};
}

done read_config_text(std::string const& path, std::string const& text, settings& into) {
  for (auto const& problem : {find_bad_encoding(text), base::find_deep_nesting(text, config_depth_max)})
    if (problem) return failed(fmt::format("{} line {}: {}", path, problem->line, problem->cause));
  try {
    return reader(path, into).read_all(toml::parse(text));
  } catch (toml::parse_error const& e) {
    auto const line = e.source().begin.line;
    return failed(fmt::format("the configuration {} cannot be read: {} (line {}){}", path, e.description(),
                              line, syntax_hint(text, line)));
  }
}

} // namespace

done read_config(std::string const& path, settings& into) {
  if (path == "/dev/null") return {boost::system::in_place_value}; // Scripts use it for "no configuration".
  try {
    auto const text = io::read_text_file(path, config_bytes_max, {.decodes = true});
    if (!text) return failed(fmt::format("the configuration {} cannot be read: {}", path, text.error().why));
    return read_config_text(path, *text, into);
  } catch (std::bad_alloc const&) {
    return failed(fmt::format("the configuration {} cannot be read: out of memory", path));
  }
}

} // namespace remora::cli
