#include "cli/discover.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>
#include <optional>

namespace remora::cli {

namespace {

using parsed = base::result<discovery::source, std::string>;

parsed wrong_source(std::string why) { return {boost::system::in_place_error, std::move(why)}; }
parsed right(discovery::source s) { return {boost::system::in_place_value, std::move(s)}; }

constexpr std::string_view secret_key = "secret-file"; // a file has no secret itself

bool is_multicast(discovery::source const& s) { return std::holds_alternative<discovery::multicast>(s); }

std::string keys_of(discovery::source& s) {
  std::vector<std::string> out{"type"};
  for (auto const& one : settings_of(s)) out.emplace_back(one.key == "secret" ? secret_key : one.key);
  for (auto& key : out) std::replace(key.begin(), key.end(), '_', '-');
  return fmt::format("{}", fmt::join(out, ", "));
}

} // namespace

std::string source_forms() {
  std::vector<std::string> out;
  for (auto const& k : discovery::source_kinds())
    out.push_back(k.form.empty() ? std::string(k.name) : fmt::format("{}:{}", k.name, k.form));
  return fmt::format("{}", fmt::join(out, ", "));
}

parsed parse_source(std::string const& spec) {
  auto const colon = spec.find(':');
  auto const* const found = discovery::find_source_kind(std::string_view(spec).substr(0, colon));
  auto const rest =
      colon == std::string::npos ? std::string_view() : std::string_view(spec).substr(colon + 1);
  if (found == nullptr || (rest.empty() != found->form.empty()) ||
      (found->form.empty() && colon != std::string::npos))
    return wrong_source(
        fmt::format("--discover {} is not a valid source; use one of: {}", spec, source_forms()));
  return right(found->read(rest));
}

base::result<configured_source, std::string> read_source(source_table const& table) {
  using result = base::result<configured_source, std::string>;
  auto const refuse = [](std::string why) { return result(boost::system::in_place_error, std::move(why)); };
  std::string type;
  for (auto const& [key, value] : table.values)
    if (auto const* const text = std::get_if<std::string>(&value); text != nullptr && key == "type")
      type = *text;
  auto const* const found = discovery::find_source_kind(type);
  if (found == nullptr) {
    std::vector<std::string_view> names;
    for (auto const& k : discovery::source_kinds()) names.push_back(k.name);
    return refuse(fmt::format("unknown source type {}; use one of: {}", type.empty() ? "\"\"" : type,
                              fmt::join(names, ", ")));
  }
  configured_source out{.source = found->read("")};
  auto const keys = settings_of(out.source);
  for (auto const& [key, value] : table.values) {
    if (key == "type") continue;
    if (is_multicast(out.source) && key == secret_key) {
      auto const* const path = std::get_if<std::string>(&value);
      if (path == nullptr) return refuse(fmt::format("{} must be a path in quotes", key));
      out.secret_file = *path;
      continue;
    }
    auto name = key;
    std::replace(name.begin(), name.end(), '-', '_');
    auto const one = std::find_if(keys.begin(), keys.end(), [&](auto const& s) { return s.key == name; });
    if (one == keys.end() || one->key == "secret")
      return refuse(fmt::format("there is no {} in a source of type {}; there are: {}", key, type,
                                keys_of(out.source)));
    if (auto const problem = base::assign(*one, value, base::time_unit::seconds))
      return refuse(fmt::format("{} {}", key, *problem));
  }
  return result(boost::system::in_place_value, std::move(out));
}

} // namespace remora::cli
