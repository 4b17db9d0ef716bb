#include "dist/kind.hpp"

#include "base/node_name.hpp"
#include "base/utf8.hpp"

#include <fmt/format.h>

namespace remora::dist {

namespace {

// Lines: this one, then KEY=VALUE.
constexpr std::string_view first_line = "remora 1\n";

} // namespace

std::string write_kind(kind const& k) {
  if (k.empty()) return {};
  std::string out(first_line);
  for (auto const& [key, value] : k) out += fmt::format("{}={}\n", key, value);
  return out;
}

std::optional<kind> read_kind(std::string_view bytes) {
  if (!bytes.starts_with(first_line) || bytes.size() > kind_bytes_max || !base::is_utf8(bytes))
    return std::nullopt;
  bytes.remove_prefix(first_line.size());
  kind out;
  while (!bytes.empty()) {
    auto const end = bytes.find('\n');
    auto const line = bytes.substr(0, end);
    auto const equals = line.find('=');
    if (end == std::string_view::npos || equals == std::string_view::npos || base::has_control(line))
      return std::nullopt;
    out.insert_or_assign(std::string(line.substr(0, equals)), std::string(line.substr(equals + 1)));
    bytes.remove_prefix(end + 1);
  }
  return out;
}

std::optional<std::string> find_wrong(kind const& k) {
  for (auto const& [key, value] : k) {
    if (key.empty() || value.empty()) return fmt::format("`{}={}` is not KEY=VALUE", key, value);
    if (!base::is_utf8(key + value) || base::has_control(key + value))
      return fmt::format("{} must not contain control characters", base::to_line(key));
  }
  if (auto const size = write_kind(k).size(); size > kind_bytes_max)
    return fmt::format("takes {} bytes in epmd; at most {} are allowed", size, kind_bytes_max);
  return std::nullopt;
}

std::string cluster_id_of(kind const& k) {
  auto const found = k.find(std::string(cluster_id_key));
  return found != k.end() ? found->second : std::string();
}

std::optional<std::string> find_difference(kind const& ours, std::optional<kind> const& theirs) {
  if (ours.empty()) return std::nullopt;
  if (!theirs)
    return fmt::format(
        "it publishes no {}: it has no companion with the default name, or that companion has none",
        ours.contains(std::string(cluster_id_key)) ? cluster_id_key : ours.begin()->first);
  auto const own_id = ours.find(std::string(cluster_id_key));
  auto const their_id = theirs->find(std::string(cluster_id_key));
  if (own_id != ours.end() && their_id != theirs->end() && own_id->second != their_id->second)
    return fmt::format("its cluster_id is {}; that of this node is {}", their_id->second, own_id->second);
  for (auto const& [key, value] : ours) {
    auto const found = theirs->find(key);
    if (found == theirs->end()) return fmt::format("it has no {}; that of this node is {}", key, value);
    if (found->second != value)
      return fmt::format("its {} is {}; that of this node is {}", key, found->second, value);
  }
  for (auto const& [key, value] : *theirs)
    if (!ours.contains(key)) return fmt::format("its {} is {}; this node has none", key, value);
  return std::nullopt;
}

failure_cause cause_of_difference(kind const& ours, std::optional<kind> const& theirs) {
  auto const own_id = cluster_id_of(ours);
  if (own_id.empty()) return failure_cause::other;
  if (!theirs) return failure_cause::no_cluster_id;
  auto const their_id = cluster_id_of(*theirs);
  return their_id.empty() || their_id == own_id ? failure_cause::other : failure_cause::other_cluster_id;
}

std::string companion_beside(std::string_view node) {
  std::string const name(base::basename_of(node));
  return name.ends_with(base::companion_suffix) ? "" : name + std::string(base::companion_suffix);
}

} // namespace remora::dist
