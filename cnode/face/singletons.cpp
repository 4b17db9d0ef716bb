#include "face/singletons.hpp"

#include "base/node_name.hpp"
#include "face/reading.hpp"
#include "pg/internal_groups.hpp"
#include "raft/lease_client.hpp"

#include <cstdint>

namespace remora::face {

namespace {

// The VMs that have a process of one singleton, by token. That of an earlier turn may remain on a VM that hangs.
using singleton_turns = std::map<std::uint64_t, std::string>;

// Candidates are in {remora_singleton, waiting, Name}, and the process is in {remora_singleton, Name, Token}.
std::map<std::string, singleton_turns> read_turns(pg::scope const& scope) {
  std::map<std::string, singleton_turns> out;
  for (auto const group : scope.internal_groups()) {
    auto const fields = group.tuple<3>();
    if (!fields || !(*fields)[0].is_atom(pg::singleton_tag)) continue;
    if ((*fields)[1].is_atom("waiting"))
      out.try_emplace(text_in((*fields)[2]));
    else if (auto const token = (*fields)[2].unsigned_integer())
      out[text_in((*fields)[1])][*token] = scope.members(group).front().node.text();
  }
  return out;
}

// A standby sees no groups of the lease's holder, but it sees the renewals, and that node runs the singletons.
std::string vm_of_lease_holder(raft::status const& status) {
  if (!status.is_holder_alive) return {};
  auto const holder = raft::node_of_identity(status.lease_holder);
  auto const vm = base::vm_of_companion(holder);
  return vm.empty() ? std::string(holder) : vm;
}

} // namespace

std::map<std::string, std::string> locate_singletons(subject const& s) {
  auto const* const scope = s.hosts.groups.find("pg");
  if (scope == nullptr) return {};
  auto const& election = s.hosts.election;
  auto const lease_holder = election.started() ? vm_of_lease_holder(election.status()) : std::string();
  bool const knows_tokens = election.started() && lease_holder.empty();
  std::map<std::string, std::string> out;
  for (auto const& [name, turns] : read_turns(*scope)) {
    auto& vm = out[name];
    if (!knows_tokens)
      vm = turns.empty() ? lease_holder : turns.rbegin()->second;
    else if (auto const holder = election.leader_of(name); holder && turns.contains(holder->token))
      vm = turns.at(holder->token);
  }
  return out;
}

} // namespace remora::face
