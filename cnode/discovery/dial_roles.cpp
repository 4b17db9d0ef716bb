#include "discovery/dial_roles.hpp"

#include "base/node_name.hpp"
#include "base/random.hpp"
#include "base/stable_hash.hpp"

#include <cstdint>
#include <iterator>
#include <set>

namespace remora::discovery {

namespace {

std::uint64_t hash_of_node(std::string_view node) {
  auto const vm = base::vm_of_companion(node);
  return base::stable_hash(vm.empty() ? node : vm);
}

} // namespace

bool dials_first(std::string_view own, std::string_view peer) {
  auto const ours = hash_of_node(own);
  auto const theirs = hash_of_node(peer);
  return ours == theirs || (ours < theirs) == (base::mixed(ours ^ theirs) % 2 == 0);
}

probe_role find_probe_role(std::string_view own, std::string_view lost, known_nodes const& nodes) {
  auto const rank = [target = hash_of_node(lost)](std::string_view node) {
    return base::mixed(target + hash_of_node(node));
  };
  std::set<std::uint64_t> ranks{
      rank(own)}; // It is a set because a peer may be known under both of its names.
  for (auto const& [name, n] : nodes.all())
    if (n.connected() && (n.listed() || n.of(side::companion).mesh != need::none)) ranks.insert(rank(name));
  return {.nodes = ranks.size(),
          .ahead = static_cast<std::size_t>(std::distance(ranks.begin(), ranks.find(rank(own))))};
}

} // namespace remora::discovery
