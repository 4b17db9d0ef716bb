#include "discovery/evidence.hpp"

#include "base/epmd_times.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string_view>
#include <utility>

namespace remora::discovery {

bool asks_epmd(source const& s) {
  return std::holds_alternative<epmd_hosts>(s) || std::holds_alternative<hosts_file>(s);
}

void source_evidence::record(source const& from, std::vector<std::string> nodes, bool is_complete,
                             std::size_t nodes_max, base::time_point now) {
  // Only these two name their nodes or hosts in the options, so nothing can have emptied them by accident.
  bool const is_fixed = std::holds_alternative<node_list>(from) || std::holds_alternative<epmd_hosts>(from);
  is_empty_ = nodes.empty() && !is_fixed;
  if (asks_epmd(from)) {
    remember_missing(nodes, nodes_max, now);
    auto const since = complete_since_.value_or(now);
    auto const trusted_from = since + base::epmd_unknown_node_wait;
    complete_since_ = is_complete ? std::optional(since) : std::nullopt;
    confirm_at_ = is_complete && now < trusted_from ? std::optional(trusted_from) : std::nullopt;
  }
  listed_ = std::move(nodes);
}

void source_evidence::remember_missing(std::vector<std::string> const& nodes, std::size_t nodes_max,
                                       base::time_point now) {
  std::set<std::string_view> const present(nodes.begin(), nodes.end());
  std::erase_if(missing_since_, [&](auto const& one) {
    auto const& [name, since] = one;
    auto const counts_from = std::max(since, complete_since_.value_or(now));
    return present.contains(name) || now >= counts_from + base::epmd_vanished_node_wait;
  });
  for (auto const& name : listed_)
    if (!present.contains(name) && missing_since_.size() < nodes_max) missing_since_.emplace(name, now);
}

void source_evidence::add_to(roster& out, std::string const& label) const {
  out.nodes.insert(out.nodes.end(), listed_.begin(), listed_.end());
  for (auto const& [name, since] : missing_since_) out.nodes.push_back(name);
  out.confirm_at = base::earliest(out.confirm_at, confirm_at_);
  if (out.gap.empty() && is_empty_)
    out.gap = fmt::format("the discovery source `{}` lists no node, not even this one", label);
}

} // namespace remora::discovery
