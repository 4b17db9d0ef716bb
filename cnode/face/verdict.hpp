// The health of a node, as the node itself sees it. `probe`, `/readyz`, `doctor`, `status`, the page and the metric behind the
// alerts all show this one list. All but the probes add the problems of the VM's native services (services.hpp).
//
// A problem makes the node not ready only if it is the node's own. A fault elsewhere, such as a lost voter or a missing leader,
// is seen by every node, and must not take all of them out of the load balancer.
#pragma once

#include "etf/term.hpp"
#include "face/subject.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

enum class problem_kind : std::uint8_t {
  draining,
  starting,
  minority,
  vm,
  link,
  discovery,
  member,
  scope,
  leader,
  voter,
  election_name,
  limits,
  singleton,
  entities,
  entity_starts,
  entity_crashes,
  entity_overload,
  entity_messages,
  entity_store,
  certificate,
  service,
};
inline constexpr std::array<std::string_view, 21> problem_kinds{
    "draining",       "starting",        "minority",        "vm",           "link",
    "discovery",      "member",          "scope",           "leader",       "voter",
    "election_name",  "limits",          "singleton",       "entities",     "entity_starts",
    "entity_crashes", "entity_overload", "entity_messages", "entity_store", "certificate",
    "service"};

struct problem {
  problem_kind kind;
  std::string text; // It names a few nodes and counts the rest, so the list stays short in any cluster.
  std::string todo{};
  bool is_warning = false; // It is shown, but fails no probe and no `doctor`.

  bool blocks_readiness() const { return kind <= problem_kind::vm; }
};

// Those that block readiness come first. `quorum_of` is the size of the cluster, or 0 if no quorum is required.
std::vector<problem> find_problems(subject const& s, std::size_t quorum_of = 0);
// These are among the above.
std::vector<problem> find_entity_problems(subject const& s, std::vector<shard::kind_status> const& kinds);

// Whether the VM is named by an IPv6 address, but uses IPv4.
bool vm_lacks_ipv6(subject const& s);

etf::term
problems_term(std::vector<problem> const& all); // [#{kind, text, todo, blocks_readiness, is_warning}]
// Probes and other nodes get only these.
std::vector<problem> without_warnings(std::vector<problem> all);

// "a, b, c and 7 more".
std::string name_a_few(std::vector<std::string> const& names);

} // namespace remora::face
