#include "hosts/election_survey.hpp"

#include "base/node_name.hpp"
#include "discovery/node_name.hpp"
#include "dist/kind.hpp"
#include "etf/builder.hpp"
#include "etf/reader.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

namespace remora::hosts {

namespace {

using raft::inquiry_outcome;

// Only a node that runs can end a dial in one of these ways, or a proxy that may hide one.
// Just after a loss, the driver says connection_closed for a port that closes unanswered.
constexpr std::array<std::string_view, 11> refusal_words{
    "bad_cookie",   "handshake_closed",      "other_cluster",    "tls",
    "wrong_name",   "not_allowed",           "not_proved",       "name_in_use",
    "foreign_user", node::closed_unanswered, "connection_closed"};

// Only epmd's own word suggests that a node does not run. A closed port may be a firewall, or an epmd that has exited.
raft::inquiry_answer read_failed_dial(raft::inquiry const& what, node::no_connection const& why) {
  if (why.word == "not_registered") return {.id = what.id, .outcome = inquiry_outcome::not_running};
  // Clusters with different ids may share a source, and so may VMs that have no companion. Any other difference may be
  // that of two deploys.
  bool const has_no_companion =
      what.about == raft::inquiry::topic::companion && why.cause == dist::failure_cause::no_cluster_id;
  if (why.cause == dist::failure_cause::other_cluster_id || has_no_companion)
    return {.id = what.id, .outcome = inquiry_outcome::in_no_cluster};
  raft::inquiry_answer out{.id = what.id,
                           .text = why.text.empty() ? why.word : why.text,
                           .is_running = std::ranges::find(refusal_words, why.word) != refusal_words.end()};
  if (why.word == "bad_cookie" || why.word == "handshake_closed")
    out.text = "it refuses the connection, most likely because the cookies differ";
  return out;
}

raft::inquiry_answer read_election_status(raft::inquiry const& what, node::call_result const& said) {
  raft::inquiry_answer none{.id = what.id, .outcome = inquiry_outcome::in_no_cluster};
  if (!said && said.error().reason->is_atom("noproc")) return none; // It is no remora node.
  auto const pair = said ? (*said)->tuple<2>() : std::nullopt;
  if (pair && (*pair)[1].is_atom("not_started")) return none;
  auto const status = pair ? (*pair)[1].map() : std::nullopt;
  auto const role = status ? status->find("role") : std::nullopt;
  if (!role) return {.id = what.id, .text = what.node + " does not report the state of its election"};
  if (role->is_atom("unconfigured")) return none;
  auto const leader = status->find("leader");
  return {.id = what.id, .outcome = inquiry_outcome::in_cluster, .has_leader = leader && !leader->is_atom()};
}

// It is {error, {exception, undef, Stack}}. A call through this node's VM has one more such layer.
bool is_undefined_function(etf::view failure) {
  auto const pair = failure.tuple<2>();
  auto raised = pair ? (*pair)[1].tuple<3>() : std::nullopt;
  if (auto const inner = raised ? (*raised)[1].tuple<3>() : std::nullopt) raised = inner;
  return raised && (*raised)[1].is_atom("undef");
}

// The VM answers {Companion, Creation}, even while the two are not connected, or an atom if remora does not run.
raft::inquiry_answer read_companion(raft::inquiry const& what, node::call_result const& said) {
  // Without the package it may be a native node, which answers for itself.
  if (!said && is_undefined_function(*said.error().reason))
    return {.id = what.id, .outcome = inquiry_outcome::has_companion, .text = what.node};
  if (said && (*said)->is_atom()) return {.id = what.id, .outcome = inquiry_outcome::in_no_cluster};
  auto const pair = said ? (*said)->tuple<2>() : std::nullopt;
  auto const name = pair ? (*pair)[0].atom_text() : std::nullopt;
  if (!name) return {.id = what.id, .text = "it does not report its companion"};
  return {.id = what.id, .outcome = inquiry_outcome::has_companion, .text = std::string(*name)};
}

} // namespace

raft::seen survey_nodes(node::core const& node, discovery::roster const& roster, gateway const& way,
                        application const& app) {
  raft::seen out{.nodes = node.members(),
                 .unaccounted = roster.gap,
                 .listed = way.cluster_nodes(),
                 .lists_all = roster.has_sources && roster.partial_sources.empty(),
                 .is_provisional = roster.confirm_at.has_value()};
  if (roster.is_paused && roster.confirm_at)
    out.unaccounted = "discovery is paused, and has yet to ask epmd again";
  for (auto const& one : roster.nodes) {
    // Asking a node dials it, which a pause forbids.
    if (!roster.is_paused || node.connected(one) || way.vm_sees(one) || node.name() == std::string_view(one))
      out.listed.push_back(one);
    else
      out.unaccounted = fmt::format("discovery is paused, and {} is not connected", one);
  }
  if (auto const vm = app.vm()) std::erase(out.listed, *vm);
  if (auto const vm = app.absent_vm(); vm && !vm->empty() && !roster.has_sources)
    out.unaccounted = fmt::format("the VM {} is gone, and with it any discovery sources", *vm);
  return out;
}

node::task<raft::inquiry_answer> inquire(node::self me, gateway way, raft::inquiry what) {
  if (!etf::is_node_text(what.node)) // The name of a default companion may be too long.
    co_return raft::inquiry_answer{.id = what.id, .outcome = inquiry_outcome::not_running};
  etf::atom const peer(what.node);
  auto const timeout = me.node().options().setup_time;
  bool const asks_vm = what.about == raft::inquiry::topic::companion;
  if (!asks_vm || !way.is_behind_vm(what.node)) {
    auto const reached = co_await me.reach(peer);
    if (!reached) co_return read_failed_dial(what, reached.error());
  }
  if (asks_vm) {
    auto const no_arguments = etf::make(std::vector<etf::term>());
    auto calling = way.rpc(me, peer, "remora_state", "incarnation", no_arguments, timeout);
    auto const said = co_await std::move(calling);
    co_return read_companion(what, said);
  }
  auto const request = etf::make(etf::tup(etf::am("election"), etf::am("status")));
  auto calling = me.call({"remora", what.node}, request, timeout);
  auto const said = co_await std::move(calling);
  co_return read_election_status(what, said);
}

void read_hosts(std::string_view own_node, discovery::roster const& roster, raft::inquiry const& what,
                host_listing const& there, host_listing const& here, raft::inquiry_answer& answer) {
  if (!there.problem.empty()) {
    if (answer.outcome == inquiry_outcome::not_running) answer = {.id = what.id, .text = there.problem};
    return;
  }
  auto const host = base::host_of(what.node);
  for (auto const& one : there.nodes) {
    auto node = fmt::format("{}@{}", one.name, host);
    if (node == what.node) {
      answer.is_running = true;
      answer.is_local_vm = !one.is_remora && host == base::host_of(own_node);
    }
    bool const is_allowed = discovery::is_allowed(roster.allow, node) ||
                            discovery::is_allowed(roster.allow, base::vm_of_companion(node));
    if (!one.is_remora || node == own_node || !is_allowed || !one.has_same_id.value_or(true)) continue;
    // This node is no sign of another application. But it is that very neighbour, if its host has two names.
    bool const is_here =
        one.name == base::basename_of(own_node)
            ? there.nodes == here.nodes
            : !one.has_same_id && std::ranges::count(here.nodes, one.name, &host_listing::entry::name) > 0;
    answer.neighbours.push_back({.node = std::move(node), .also_runs_here = is_here});
  }
}

node::task<raft::inquiry_answer> dial_voter(node::self me, discoverer d, raft::inquiry what) {
  if (etf::is_node_text(what.node) && !d.roster().is_paused) {
    etf::atom const voter(what.node);
    (void)co_await me.reach(voter);
  }
  co_return raft::inquiry_answer{.id = what.id};
}

void warn_of_partial_sources(node::core& node, discoverer const& d, std::set<std::string>& warned) {
  for (auto const& source : d.roster().partial_sources) {
    if (warned.size() >= discovery::limits{}.sources_max || !warned.insert(source).second) continue;
    node.tell(node::notice{
        .level = "warning",
        .text =
            fmt::format("the discovery source `{}` can omit running nodes, so with cluster_size a partition "
                        "or a deploy can elect two leaders; use another source, named voters or a "
                        "Kubernetes Lease (see election.md in the manual)",
                        source),
        .event = "election"});
  }
}

} // namespace remora::hosts
