#include "global/coverage.hpp"

namespace remora::global {

std::optional<etf::atom> coverage::in_doubt() const {
  auto vm = s_.nodes.app();
  if (!vm || !s_.nodes.does_app_join() || (is_complete_ && s_.nodes.is_known(*vm))) return std::nullopt;
  return vm;
}

// Without prevent_overlapping_partitions, a node that only the VM can reach stays for good, and is not waited for long.
std::optional<etf::atom> coverage::awaited(etf::atom const& vm, etf::view members) {
  std::optional<etf::atom> missing;
  std::map<etf::atom, base::time_point> unconnected;
  bool knows_us = false;
  auto list = members.list();
  while (auto const item =
             list && unconnected.size() < s_.opts.limit.nodes_max ? list->next() : std::nullopt) {
    etf::atom const node(item->atom_text().value_or(""));
    knows_us = knows_us || node == s_.us;
    if (node == s_.us || !node.names_a_node() || s_.nodes.is_known(node) || is_kept_apart(node)) continue;
    if (!s_.nodes.is_up(node)) {
      auto const [before, is_new] = unconnected_since_.try_emplace(node, s_.now());
      unconnected.insert(*before);
      if (s_.now() - before->second >= s_.opts.call_timeout / 2) continue;
      if (is_new) s_.emit(connect{.node = node, .for_mesh = true});
    }
    missing = node;
  }
  unconnected_since_ = std::move(unconnected);
  if (!missing && !(knows_us && s_.nodes.is_known(vm))) missing = vm;
  is_complete_ = !missing;
  return missing;
}

} // namespace remora::global
