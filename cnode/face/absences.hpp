// The nodes that are gone or silent, each with its cause. The problems, `status`, `doctor`, the dashboard and
// the metrics all read this one list.
#pragma once

#include "discovery/types.hpp"
#include "etf/term.hpp"
#include "face/counted_nodes.hpp"
#include "face/subject.hpp"
#include "face/verdict.hpp"
#include "swim/absences.hpp"

#include <array>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

inline constexpr std::array<std::string_view, 4> absence_causes{"stopped", "crashed", "hangs", "unreachable"};

struct absent_node {
  std::string node;
  bool is_vm = false;
  std::optional<swim::condition> cause{}; // Without one, membership has only found the node dead.
  base::duration for_so_long{};
  bool follows_vm = false; // The VM stands for both in counts and problems.

  std::string_view word() const { return cause ? swim::name_of(*cause) : absence_causes.back(); }
};

// Whether a dead member has connected since its death. Membership learns that later, or never if it is hidden.
bool has_returned(subject const& s, swim::member const& member);

// VMs come first. The members are sorted by name.
std::vector<absent_node> find_absent_nodes(subject const& s, std::vector<swim::member> const& members,
                                           counted_nodes const& counted);
std::vector<absent_node> find_absent_nodes(subject const& s, discovery::status const& discovered);

// A stop is no problem, and this node's own VM has a problem of its own.
std::vector<problem> judge_absent_nodes(subject const& s, std::vector<absent_node> const& all);

// The stop or recent crash that accounts for a link which is down for this reason.
std::optional<swim::absence> explain_link(subject const& s, std::string_view node, std::string_view reason);

// [#{node, kind, cause, text, todo, for_ms, follows_vm}]
etf::term absences_term(std::vector<absent_node> const& all);

} // namespace remora::face
