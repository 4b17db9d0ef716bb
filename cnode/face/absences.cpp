#include "face/absences.hpp"

#include "face/reasons.hpp"
#include "face/record.hpp"
#include "face/report.hpp"
#include "swim/losses.hpp"

#include <algorithm>
#include <chrono>
#include <map>
#include <utility>

namespace remora::face {

namespace {

constexpr auto absence_shown_for = std::chrono::minutes(10); // Membership remembers a death for a day.

std::string describe_absent(std::vector<std::string> const& nodes, std::optional<swim::condition> cause) {
  if (cause) return hosts::describe_condition(name_a_few(nodes), *cause, nodes.size());
  return name_a_few(nodes) + (nodes.size() == 1 ? " is dead" : " are dead");
}

std::string todo_for_absent(std::optional<swim::condition> cause) {
  return std::string(cause ? find_reason(swim::name_of(*cause))->todo
                           : "it crashed, hangs or cannot be reached");
}

} // namespace

bool has_returned(subject const& s, swim::member const& member) {
  auto const since = s.hosts.absences.reached_at(member.node);
  return since && s.node.now() - *since < member.for_so_long;
}

std::vector<absent_node> find_absent_nodes(subject const& s, std::vector<swim::member> const& members,
                                           counted_nodes const& counted) {
  std::vector<absent_node> out;
  for (auto& one : s.hosts.absences.all()) {
    auto const age = s.node.now() - one.since;
    if (age < absence_shown_for || one.cause == swim::condition::hangs)
      out.push_back({std::move(one.node), one.is_vm, one.cause, age, one.follows_vm});
  }
  for (auto const& one : members) {
    if (one.status != swim::status::dead || s.hosts.absences.find(one.node) || has_returned(s, one)) continue;
    // A node that is still connected holds up `global`, whether it counts or not.
    if (s.reaches(one.node) || (counted.counts(one) && one.for_so_long < absence_shown_for))
      out.push_back({one.node, one.kind == swim::kind::beam, std::nullopt, one.for_so_long});
  }
  std::stable_partition(out.begin(), out.end(), [](absent_node const& one) { return one.is_vm; });
  return out;
}

std::vector<absent_node> find_absent_nodes(subject const& s, discovery::status const& discovered) {
  auto const members = s.hosts.membership.members();
  return find_absent_nodes(s, members, counted_nodes(s.hosts.membership, members, discovered));
}

std::vector<problem> judge_absent_nodes(subject const& s, std::vector<absent_node> const& all) {
  auto const is_doubted = [&](std::string const& node) {
    auto const member = s.hosts.membership.find(node);
    return member && member->status != swim::status::alive;
  };
  std::map<std::optional<swim::condition>, std::vector<std::string>> by_cause;
  for (auto const& one : all) {
    auto const& app = s.hosts.application;
    bool const has_own_problem = (one.node == app.vm() && app.silent()) || one.node == app.absent_vm();
    if (one.cause != swim::condition::stopped && !one.follows_vm && !(has_own_problem && one.cause))
      by_cause[one.cause].push_back(one.node);
  }
  std::vector<problem> out;
  for (auto const& [cause, nodes] : by_cause) {
    // The cluster serves without a node that has crashed, and a VM may be silent for only a moment.
    bool const is_warning = cause == swim::condition::crashed ||
                            (cause == swim::condition::hangs && std::ranges::none_of(nodes, is_doubted));
    out.push_back({problem_kind::member, describe_absent(nodes, cause), todo_for_absent(cause), is_warning});
  }
  return out;
}

// Any other reason shows that something runs there again. A VM that ends closes its port before it leaves epmd,
// and a host that no longer answers may have restarted behind a firewall, so those two count only for a while.
std::optional<swim::absence> explain_link(subject const& s, std::string_view node, std::string_view reason) {
  static constexpr std::array<std::string_view, 6> of_an_ended_node{
      "connection_closed", "global", "disconnect", "not_registered", "no_epmd", "host_unknown"};
  auto known = s.hosts.absences.find(node);
  if (!known) return std::nullopt;
  auto const age = s.node.now() - known->since;
  bool const fits =
      std::ranges::find(of_an_ended_node, reason) != of_an_ended_node.end() ||
      ((reason == "unreachable" || reason == "timeout") && age < swim::losses::written_off_after);
  bool const is_shown = known->cause == swim::condition::stopped ||
                        (known->cause == swim::condition::crashed && age < absence_shown_for);
  return fits && is_shown ? known : std::nullopt;
}

etf::term absences_term(std::vector<absent_node> const& all) {
  std::vector<etf::term> out;
  for (auto const& one : all) {
    if (out.size() == reported_max) break;
    out.push_back(record()
                      .add("node", one.node)
                      .add("kind", etf::am(one.is_vm ? "vm" : "remora"))
                      .add("cause", etf::am(one.word()))
                      .add("text", one.follows_vm
                                       ? hosts::describe_absence({.node = one.node, .follows_vm = true})
                                       : describe_absent({one.node}, one.cause))
                      .add("todo", todo_for_absent(one.cause))
                      .add("for_ms", base::ms_of(one.for_so_long))
                      .add("follows_vm", one.follows_vm)
                      .take());
  }
  return etf::make(out);
}

} // namespace remora::face
