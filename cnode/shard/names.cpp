#include "shard/names.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

namespace remora::shard {

namespace {

std::string_view take_field(std::string_view& rest) {
  auto const field = rest.substr(0, rest.find('/'));
  rest.remove_prefix(std::min(rest.size(), field.size() + 1));
  return field;
}

number to_number(std::string_view digits) {
  number value = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), value);
  return value;
}

} // namespace

std::string to_text(election_name const& name) {
  if (name.vm.empty()) return fmt::format("$remora/shard/{}/{}/{}", name.count, name.shard, name.kind);
  return fmt::format("$remora/host/{}/{}/{}", name.count, name.vm, name.kind);
}

// Writing the result again rejects every other spelling, so that a shard has one name.
std::optional<election_name> parse_name(std::string_view text) {
  auto rest = text;
  if (take_field(rest) != "$remora") return std::nullopt;
  bool const is_host = take_field(rest) == "host";
  election_name name;
  name.count = to_number(take_field(rest));
  if (is_host)
    name.vm = take_field(rest);
  else
    name.shard = to_number(take_field(rest));
  name.kind = rest;
  bool const is_within_limits =
      name.shard < name.count && name.count <= count_max && !rest.empty() && rest.size() <= kind_bytes_max;
  if (!is_within_limits || to_text(name) != text) return std::nullopt;
  return name;
}

} // namespace remora::shard
