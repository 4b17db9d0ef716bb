#include "face/verdict.hpp"

#include "base/node_name.hpp"
#include "face/absences.hpp"
#include "face/counted_nodes.hpp"
#include "face/entity_verdict.hpp"
#include "face/limits.hpp"
#include "face/reasons.hpp"
#include "face/record.hpp"
#include "face/services.hpp"
#include "raft/lease_client.hpp"
#include "raft/types.hpp"
#include "swim/losses.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <set>
#include <span>
#include <utility>

namespace remora::face {

namespace {

constexpr auto time_to_settle = std::chrono::seconds(3); // A node that has just joined is still connecting.
constexpr auto shards_placed_within = std::chrono::seconds(5);
constexpr double limit_ratio_max = 0.8;
constexpr std::size_t named_max = 3;
constexpr std::size_t reasons_named_max = 5;

using node_names = std::vector<std::string>;

std::string are(node_names const& names) { return name_a_few(names) + (names.size() == 1 ? " is" : " are"); }

std::string explain_no_leader(hosts::election const& e) {
  auto const why = e.why_no_leader();
  return fmt::format("there is no leader{}{}", why.empty() ? "" : ": ", why);
}

bool has_ipv6_name(std::string const& node) {
  return base::host_of(node).find(':') != std::string_view::npos;
}

bool is_unavailable(shard::kind_status const& kind) { return kind.problem_for >= shards_placed_within; }

class examination {
public:
  explicit examination(subject const& s)
      : subject_(s), hosts_(s.hosts), members_(hosts_.membership.members()),
        discovery_(hosts_.discoverer.configured() ? hosts_.discoverer.status() : discovery::status{}),
        counted_(hosts_.membership, members_, discovery_) {
    for (auto const& one : discovery_.nodes) listed_.insert(one.node);
  }

  std::vector<problem> run(std::size_t quorum_of) && {
    check_start();
    check_majority();
    check_vm();
    if (quorum_of > 0) check_quorum(quorum_of);
    check_links();
    check_sources();
    check_listed_nodes();
    check_members();
    check_scopes();
    if (hosts_.election.started()) check_election();
    check_singletons();
    check_entities();
    check_limits();
    check_certificate();
    check_pool();
    std::stable_partition(found_.begin(), found_.end(),
                          [](problem const& p) { return p.blocks_readiness(); });
    return std::move(found_);
  }

private:
  void add(problem_kind kind, std::string text, std::string_view todo = {}) {
    found_.push_back({kind, std::move(text), std::string(todo)});
  }

  void check_start() {
    if (hosts_.drainer.draining()) add(problem_kind::draining, "it is draining");
    auto const& sources = discovery_.sources;
    if (!sources.empty() && std::ranges::none_of(sources, &discovery::source_status::answered))
      add(problem_kind::starting, "no discovery source has answered yet");
    else if (discovery_.now == discovery::status::state::running && !hosts_.discoverer.has_tried_all())
      add(problem_kind::starting, "it is still connecting to the nodes that discovery has found");
    // A hidden companion only copies its VM's names, so no newcomer holds those up.
    bool const lacks_names =
        hosts_.names && !hosts_.names->joined() && (!*hosts_.has_joined || hosts_.gateway.active());
    if (lacks_names || (hosts_.gateway.is_vm_joining() && !*hosts_.has_joined))
      add(problem_kind::starting, "its `global` is not in sync with the cluster yet");
    if (hosts_.membership.started() && !hosts_.membership.joined() && !*hosts_.has_joined)
      add(problem_kind::starting, "it has not received the member list yet");
  }

  // A node that is still booting, or that has stopped, is not on the other side of a partition. Nor is an unrelated one.
  static bool comes_or_goes(discovery::node_status const& node, discovery::link_status const& link) {
    if (link.up) return false;
    if (link.was_up) return link.reason == "connection_closed" || link.reason == "not_registered";
    return node.is_newcomer || link.reason == "wrong_name";
  }

  // Automatic voters and the standbys of a Lease wait for nodes that refuse them. A rolling deploy stops those only when this
  // node is ready, so a refusal must not count as a partition.
  bool is_of_previous_deploy(discovery::link_status const& link) const {
    static constexpr std::array<std::string_view, 5> refusals{
        "bad_cookie", "handshake_closed", node::closed_unanswered, "other_cluster", "tls"};
    return hosts_.election.started() && raft::chooses_voters(hosts_.election.settings().core) && !link.up &&
           std::ranges::find(refusals, link.reason) != refusals.end();
  }

  // A VM and its companion count as one, and the count begins with this node.
  bool is_counted_already(std::string const& node) const {
    auto const& app = hosts_.application;
    return node == app.vm() || node == app.absent_vm() || listed_.contains(base::vm_of_companion(node));
  }

  // A lease needs no majority, so a node that has its holder as the leader serves however few it sees.
  bool is_led_by_lease() const {
    return hosts_.election.started() && raft::has_lease(hosts_.election.settings().core) &&
           !hosts_.election.status().leader.empty();
  }

  void check_majority() {
    if (is_led_by_lease()) return;
    std::size_t seen = 1;
    std::size_t known = 1;
    if (hosts_.membership.started()) {
      seen = known = 0;
      for (auto const& one : members_) {
        if (!counted_.counts_for_majority(one)) continue;
        ++known;
        if (one.status == swim::status::alive) ++seen;
      }
    } else {
      for (auto const& one : discovery_.nodes) {
        if (!one.companion || is_counted_already(one.node) || is_of_previous_deploy(*one.companion) ||
            comes_or_goes(one, *one.companion))
          continue;
        ++known;
        if (one.companion->up) ++seen;
      }
    }
    if (2 * seen < known)
      add(problem_kind::minority,
          fmt::format("this node sees {} of {} nodes: it is on the smaller side of a partition", seen, known),
          "check the network between the hosts, and whether the other nodes run");
  }

  void check_vm() {
    auto const todo = find_reason("hangs")->todo;
    auto const& app = hosts_.application;
    if (auto const vm = app.vm(); vm && app.silent())
      add(problem_kind::vm, fmt::format("its application's VM, {}, does not answer", *vm), todo);
    else if (auto const absent = app.absent_vm(); absent && absent->empty())
      add(problem_kind::starting, "its application's VM has not connected yet");
    else if (absent)
      add(problem_kind::vm, fmt::format("its application's VM, {}, is not connected", *absent), todo);
  }

  // A VM and its companion count as one.
  void check_quorum(std::size_t quorum_of) {
    if (!hosts_.membership.started())
      return add(problem_kind::minority,
                 "a quorum check needs membership, which is not running on this node");
    std::set<std::string_view> companions;
    for (auto const& one : members_) companions.insert(one.companion);
    auto const alive = static_cast<std::size_t>(std::ranges::count_if(members_, [&](auto const& one) {
      return one.status == swim::status::alive && !companions.contains(one.node);
    }));
    if (2 * alive <= quorum_of)
      add(problem_kind::minority, fmt::format("{} of {} nodes are alive: no quorum", alive, quorum_of));
  }

  // The cause of a loss arrives a moment after it, and so does the verdict of membership.
  bool is_just_lost(std::string const& node) const {
    auto const since = hosts_.absences.lost_at(node);
    return since && subject_.node.now() - *since < time_to_settle;
  }

  // Membership has yet to notice the absence. One that began before the member came alive is over.
  bool is_absent_meanwhile(swim::member const& member) const {
    auto const known = hosts_.absences.find(member.node);
    return known && subject_.node.now() - known->since <= member.for_so_long;
  }

  // Without connect_all, only visible companions that run discovery share their names (global/state.cpp).
  bool needs_link_to(swim::member const& member) const {
    return hosts_.names->options().connect_all ||
           (member.kind == swim::kind::remora && !subject_.node.options().hidden && hosts_.application.vm() &&
            hosts_.discoverer.configured());
  }

  // Only `global` needs a connection to every member. A companion cannot dial while its VM hangs, which check_vm() reports.
  void check_links() {
    if (!hosts_.names || hosts_.application.hangs()) return;
    std::string const own_name(subject_.node.name().text());
    std::map<std::string, std::set<std::string>> missing;
    for (auto const& link : hosts_.names->missing_links())
      missing[std::string(link.from.text())].emplace(link.to.text());
    for (auto const& node : hosts_.gateway.missing()) missing[own_name].insert(node);
    std::size_t visitors = 0;
    bool const only_dials = subject_.node.options().only_dials;
    // A hidden node takes no part in `global`, so only a VM that its own does not see can have other holders.
    bool splits_names = !subject_.node.options().hidden;
    for (auto const& one : members_) {
      if (one.status != swim::status::alive || one.for_so_long < time_to_settle || subject_.reaches(one.node))
        continue;
      if (!needs_link_to(one) || is_just_lost(one.node) || is_absent_meanwhile(one)) continue;
      missing[own_name].insert(one.node);
      if (one.kind == swim::kind::beam && hosts_.gateway.active()) splits_names = true;
      if (!counted_.counts(one)) ++visitors;
    }
    std::string todo = "if this lasts, check the firewall between the two";
    if (vm_lacks_ipv6(subject_))
      todo = ipv6_todo;
    else if (only_dials)
      todo = only_dials_todo;
    else if (splits_names)
      todo += "; a name can have two holders meanwhile";
    for (auto const& [from, to] : missing) {
      // A node that misses most of the living is itself the fault, unless they may all only dial, as it does.
      bool const is_isolated =
          !only_dials && from == own_name && to.size() > visitors + hosts_.gateway.cluster_nodes().size() + 1;
      add(is_isolated ? problem_kind::minority : problem_kind::link,
          fmt::format("{} is not connected to {}", from, name_a_few({to.begin(), to.end()})), todo);
    }
  }

  void check_sources() {
    for (auto const& s : discovery_.sources)
      if (s.trouble)
        add(problem_kind::discovery, fmt::format("{}: {}", s.source, s.trouble->text),
            "nodes that only this source lists are not found meanwhile");
  }

  // No epmd knows a VM that does not listen, and it dials only the nodes that it needs.
  bool has_dialled_vm(discovery::node_status const& node, discovery::link_status const& link) const {
    return (link.reason == "not_registered" || link.reason == "no_epmd") &&
           ((node.app && node.app->up) || hosts_.gateway.vm_sees(node.node));
  }

  void check_listed_nodes() {
    if (hosts_.application.hangs()) return;
    std::map<std::string_view, node_names> by_reason;
    node_names stopped;
    for (auto const& one : discovery_.nodes) {
      auto const& link = one.companion ? one.companion : one.app;
      if (!link || link->up || counted_.has_just_stopped(one)) continue;
      if (has_dialled_vm(one, *link)) continue;
      if (is_just_lost(one.node) || is_just_lost(base::default_companion_of(one.node))) continue;
      if (one.is_newcomer && link->reason.empty()) continue; // Its first dial has no outcome yet.
      if (auto const known = explain_link(subject_, one.node, link->reason)) {
        bool const is_due = subject_.node.now() - known->since >= swim::losses::written_off_after;
        if (known->cause == swim::condition::stopped && is_due) stopped.push_back(one.node);
        continue;
      }
      bool const has_room = find_reason(link->reason) != nullptr || by_reason.size() < reasons_named_max ||
                            by_reason.contains(link->reason);
      auto const reason = link->reason.empty() ? std::string_view("not tried yet") : link->reason;
      by_reason[has_room ? reason : "other reasons"].push_back(one.node);
    }
    if (!stopped.empty())
      found_.push_back({problem_kind::discovery, are(stopped) + " still listed after an orderly stop",
                        "start it again, or remove it from the discovery source", true});
    for (auto const& [reason, nodes] : by_reason) {
      auto const* const known = find_reason(reason);
      auto todo = known != nullptr ? known->todo : std::string_view();
      if (reason == "unreachable" && std::ranges::all_of(nodes, has_ipv6_name)) todo = ipv6_todo;
      add(problem_kind::discovery,
          fmt::format("{} listed and not connected: {}", are(nodes),
                      known != nullptr ? known->means : reason),
          todo);
    }
  }

  void check_members() {
    for (auto& one : judge_absent_nodes(subject_, find_absent_nodes(subject_, members_, counted_)))
      found_.push_back(std::move(one));
    node_names suspect;
    for (auto const& one : members_)
      if (one.status == swim::status::suspect && !hosts_.absences.find(one.node) &&
          (subject_.reaches(one.node) || counted_.counts(one)))
        suspect.push_back(one.node);
    if (!suspect.empty())
      add(problem_kind::member, are(suspect) + " suspect",
          "it missed a probe, and is declared dead unless it answers soon");
  }

  void check_scopes() {
    node_names scopes;
    std::set<std::string> nodes;
    std::set<std::string, std::less<>>
        vms; // The package has a process of the name that scopes ask, and it never answers.
    for (auto const& peer : subject_.node.figures())
      if (!subject_.is_remora(peer)) vms.emplace(peer.name);
    for (auto const& name : hosts_.scopes.names()) {
      auto behind = hosts_.scopes.find(name)->out_of_sync(subject_.node.now() - time_to_settle);
      std::erase_if(behind, [&](etf::atom const& node) { return vms.contains(node.text()); });
      if (!behind.empty()) scopes.push_back(name);
      for (auto const& node : behind) nodes.emplace(node.text());
    }
    if (!scopes.empty())
      add(problem_kind::scope,
          fmt::format("the scope {} not in sync with {}", are(scopes),
                      name_a_few({nodes.begin(), nodes.end()})),
          "local lookups miss that node's entries; check whether it is hung, and the log for a refusal");
  }

  // A node that has never reached the holder has not lost it. It may have a new cookie, and its deploy stops the holder only
  // when it is ready.
  bool has_lost_holder(raft::status const& status) const {
    for (auto const& followed : status.config.voters)
      if (raft::lease_identity(followed.node, followed.instance) == status.lease_holder) return true;
    auto const holder = raft::node_of_identity(status.lease_holder);
    return std::ranges::any_of(discovery_.nodes, [&](auto const& one) {
      auto const& link = one.companion;
      return (one.node == holder || one.node == base::vm_of_companion(holder)) && link &&
             (link->up || link->was_up) && !is_of_previous_deploy(*link);
    });
  }

  // The holder runs the singletons, so only entities need a connection to it. If it has died, no other node serves them either.
  void check_standby(raft::status const& status) {
    if (status.is_holder_alive && has_lost_holder(status) &&
        std::ranges::any_of(hosts_.shards.status(), is_unavailable))
      add(problem_kind::minority,
          fmt::format("its entities fail, because it has lost {}, which holds the {}",
                      raft::node_of_identity(status.lease_holder),
                      raft::words_of(hosts_.election.settings().core).lease),
          "repair the network between the two, or stop the holder so that another node takes over");
  }

  void check_election() {
    auto const status = hosts_.election.status();
    auto const& options = hosts_.election.settings().core;
    if (!status.lease_holder.empty()) return check_standby(status);
    if (status.leader.empty())
      add(problem_kind::leader, explain_no_leader(hosts_.election), hosts_.election.way_out());
    else if (auto const why = hosts_.election.database_problem(); !why.empty())
      add(problem_kind::voter, "this node cannot use the PostgreSQL lease: " + why,
          "repair its access to the database; until then it can neither keep nor take over the leadership");
    node_names lost;
    for (auto const& voter : status.config.voters) {
      if (raft::has_lease(options) || (options.cluster_size > 0 && status.leader.empty())) break;
      auto const member = hosts_.membership.find(voter.node);
      if (!subject_.reaches(voter.node) || (member && member->status == swim::status::dead))
        lost.push_back(voter.node);
    }
    auto const has_ended = [this](auto const& node) {
      return is_just_lost(node) || hosts_.absences.find(node);
    };
    if (!lost.empty())
      found_.push_back({problem_kind::voter,
                        fmt::format("{} of {} voters cannot be reached: {}", lost.size(),
                                    status.config.voters.size(), name_a_few(lost)),
                        options.cluster_size > 0
                            ? "start a node in its place; the leader then replaces the voter"
                            : "start it again, or remove it from the voters if it is gone for good",
                        !status.leader.empty() && std::ranges::all_of(lost, has_ended)});
    if (auto const why = hosts_.election.why_abstaining(); !why.empty())
      add(problem_kind::voter, "this node does not vote: " + why);
    if (auto const names = hosts_.election.unheld_names(); !names.empty())
      add(problem_kind::election_name, "no process holds the election name " + name_a_few(names),
          "it needs a leader, and a candidate on a node that is neither draining nor hung");
  }

  void check_singletons() {
    std::map<std::string, node_names> by_cause;
    for (auto const& [name, why] : hosts_.application.singleton_problems()) by_cause[why].push_back(name);
    for (auto const& [why, names] : by_cause)
      add(problem_kind::singleton, fmt::format("the singleton {} runs nowhere: {}", name_a_few(names), why));
  }

  void check_entities() {
    for (auto& one : find_entity_problems(subject_, hosts_.shards.status())) found_.push_back(std::move(one));
  }

  // All nodes may share it, and their open connections still work.
  void check_certificate() {
    if (!subject_.program.own_certificate) return;
    if (auto const first = subject_.program.own_certificate(); first.has_expired && first.is_verified)
      add(problem_kind::certificate,
          fmt::format("its {} expired at {} (in {})", first.name, first.until, first.source),
          find_reason("certificate_ends")->todo);
  }

  void check_pool() {
    auto const pool = own_pool(subject_);
    if (pool.empty()) return;
    if (auto stuck = judge_pool(std::string(subject_.node.name().text()), *pool))
      found_.push_back(std::move(*stuck));
  }

  void check_limits() {
    for (auto const& use : limits_of(subject_, subject_.system.usage()))
      if (use.ratio() >= limit_ratio_max)
        add(problem_kind::limits,
            fmt::format("{} is nearly reached: {} of {}", use.limit, static_cast<std::uint64_t>(use.used),
                        static_cast<std::uint64_t>(use.max)),
            use.limit == "descriptors"
                ? "raise LimitNOFILE in the systemd unit, or ulimit -n"
                : "requests beyond the limit are refused; `remora settings` lists the limits");
  }

  subject const& subject_;
  hosts::all const& hosts_;
  std::vector<swim::member> members_;
  discovery::status discovery_;
  counted_nodes counted_;
  std::set<std::string_view> listed_;
  std::vector<problem> found_;
};

} // namespace

std::vector<problem> find_problems(subject const& s, std::size_t quorum_of) {
  return examination(s).run(quorum_of);
}

std::vector<problem> find_entity_problems(subject const& s, std::vector<shard::kind_status> const& kinds) {
  std::vector<problem> out;
  std::map<std::string, node_names> by_cause;
  node_names given_up;
  for (auto const& kind : kinds) {
    // The shards do not know why there is no leader, so their own text refers to this list.
    if (is_unavailable(kind))
      by_cause[kind.lacks_leader ? explain_no_leader(s.hosts.election) : kind.problem].push_back(kind.kind);
    if (kind.cannot_start) given_up.push_back(kind.kind);
    for (auto& one : judge_entities(kind.kind, s.hosts.shards.troubles(kind.kind)))
      out.push_back(std::move(one));
  }
  if (!given_up.empty())
    out.push_back(
        {problem_kind::entities,
         fmt::format("entities of {} fail to start on this node, so it has given their shards to other nodes",
                     name_a_few(given_up)),
         "the VM's log has the reason; the node tries again within five minutes"});
  for (auto const& [why, names] : by_cause)
    out.push_back(
        {problem_kind::entities, fmt::format("entities of {} are unavailable: {}", name_a_few(names), why)});
  return out;
}

bool vm_lacks_ipv6(subject const& s) {
  auto const vm = s.hosts.application.vm();
  return vm && has_ipv6_name(*vm) && !s.hosts.application.uses_ipv6();
}

etf::term problems_term(std::vector<problem> const& all) {
  std::vector<etf::term> out;
  out.reserve(all.size());
  for (auto const& one : all)
    out.push_back(record()
                      .add("kind", etf::am(problem_kinds.at(static_cast<std::size_t>(one.kind))))
                      .add("text", one.text)
                      .add("todo", one.todo)
                      .add("blocks_readiness", one.blocks_readiness())
                      .add("is_warning", one.is_warning)
                      .take());
  return etf::make(out);
}

std::vector<problem> without_warnings(std::vector<problem> all) {
  std::erase_if(all, [](problem const& one) { return one.is_warning; });
  return all;
}

std::string name_a_few(std::vector<std::string> const& names) {
  auto const named = std::span(names).first(std::min(names.size(), named_max));
  auto const text = fmt::to_string(fmt::join(named, ", "));
  return named.size() == names.size() ? text
                                      : fmt::format("{} and {} more", text, names.size() - named.size());
}

} // namespace remora::face
