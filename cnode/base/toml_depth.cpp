#include "base/toml_depth.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::base {

namespace {

// The position of the last quote of the string that starts at `start`. The parser stops at a string that does not end.
std::size_t end_of_toml_string(std::string_view toml, std::size_t start) {
  char const quote = toml[start];
  std::string const triple(3, quote);
  bool const multiline = toml.substr(start).starts_with(triple);
  for (auto at = start + (multiline ? 3 : 1); at < toml.size(); ++at) {
    if (toml[at] == '\\' && quote == '"')
      ++at;
    else if (!multiline && toml[at] == quote)
      return at;
    else if (multiline && toml.substr(at).starts_with(triple)) // Its text may end with quotes.
      return std::min(toml.find_first_not_of(quote, at), toml.size()) - 1;
  }
  return toml.size();
}

} // namespace

std::optional<text_error> find_deep_nesting(std::string_view toml, std::size_t depth_max) {
  std::size_t dots = 0;
  std::size_t brackets = 0;
  for (std::size_t at = 0; at < toml.size(); ++at) {
    char const c = toml[at];
    if (c == '#') at = std::min(toml.find('\n', at), toml.size()) - 1;
    if (c == '"' || c == '\'') at = end_of_toml_string(toml, at);
    if (c == '.') ++dots;
    if (c == '\n' || c == ',' || c == '=') dots = 0;
    if (c == '[' || c == '{') ++brackets;
    if ((c == ']' || c == '}') && brackets > 0) --brackets;
    if (dots >= depth_max || brackets > depth_max)
      return text_error{1 + static_cast<std::size_t>(std::ranges::count(toml.substr(0, at), '\n')),
                        fmt::format("nested more than {} levels deep", depth_max)};
  }
  return std::nullopt;
}

} // namespace remora::base
