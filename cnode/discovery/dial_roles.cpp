#include "discovery/dial_roles.hpp"

#include "base/node_name.hpp"
#include "base/random.hpp"
#include "base/stable_hash.hpp"

#include <cstdint>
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

bool is_prober(std::string_view own, std::string_view lost, known_nodes const& nodes) {
  auto const rank = [target = hash_of_node(lost)](std::string_view node) {
    return base::mixed(target + hash_of_node(node));
  };
  auto const own_rank = rank(own);
  std::set<std::uint64_t> ahead; // It is a set because a peer may be known under both of its names.
  std::set<std::uint64_t> all{own_rank};
  for (auto const& [name, n] : nodes.all()) {
    bool const is_peer = n.listed() || n.of(side::companion).mesh != need::none;
    if (!is_peer || !n.connected()) continue;
    auto const its_rank = rank(name);
    if (all.size() <= probers_wanted) all.insert(its_rank);
    if (its_rank < own_rank) ahead.insert(its_rank);
    if (ahead.size() == probers_wanted) return false;
  }
  return all.size() > probers_wanted;
}

} // namespace remora::discovery
