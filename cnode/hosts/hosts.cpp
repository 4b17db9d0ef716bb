#include "hosts/hosts.hpp"

#include "hosts/election_survey.hpp"
#include "hosts/peer_versions.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <set>
#include <utility>

namespace remora::hosts {

namespace {

constexpr auto arrival_settles_in = std::chrono::seconds(1);

// Remora nodes that are alive, as far as this one can see.
std::vector<std::string> alive_nodes(node::core const& node, membership const& m) {
  if (!m.started()) {
    auto out = node.members();
    out.emplace_back(node.name().text());
    return out;
  }
  std::vector<std::string> out;
  for (auto const& one : m.members())
    if (one.kind == swim::kind::remora && one.status == swim::status::alive) out.push_back(one.node);
  return out;
}

// What they hear of each other: the VM is a member and may hang, the death of a member starts an election, and the
// first members are the first voters. The node owns this; what reports to it holds it weakly, or it would own itself.
struct neighbours {
  node::core& node;
  hosts::application application;
  hosts::membership membership;
  hosts::election election;
  hosts::discoverer discoverer;
  hosts::scopes scopes;
  hosts::gateway gateway;
  hosts::absences absences;
  std::optional<hosts::names> names;
  std::shared_ptr<bool> has_joined;
  base::time_point last_arrival = node.now();
  std::set<std::string> warned_sources{};
  std::optional<base::time_point> refreshed_for{};

  // The cores have yet to hear of this peer. Just after another one has come, they may not have heard of that one either.
  void peer_arrives() {
    bool const is_settled = node.now() >= std::exchange(last_arrival, node.now()) + arrival_settles_in;
    if (*has_joined || !is_settled || application.absent_vm()) return;
    *has_joined = (!discoverer.configured() || discoverer.has_tried_all()) && !gateway.is_vm_joining() &&
                  (!names || names->joined()) && (!membership.started() || membership.joined());
  }
  void warn_of_sources() {
    if (election.started() && election.settings().core.cluster_size > 0)
      warn_of_partial_sources(node, discoverer, warned_sources);
  }
  raft::seen survey() {
    // The next poll may be far off, or there may be none.
    auto const roster = discoverer.roster();
    auto const due =
        election.settings().core.cluster_size > 0 && !roster.is_paused ? roster.confirm_at : std::nullopt;
    auto const reached = due && node.now() >= *due ? due : std::nullopt;
    if (std::exchange(refreshed_for, reached) != reached && reached) discoverer.refresh([](auto const&) {});
    return survey_nodes(node, roster, gateway, application);
  }
  void look() {
    if (election.started() && election.status().role == raft::role::unconfigured)
      election.seen([&node = node, m = membership] { return alive_nodes(node, m); });
  }
  void hear(application::change what, std::string const& vm) {
    switch (what) {
    case application::change::here:
      scopes.vm_here(vm, application.creation());
      return membership.app_here(vm);
    case application::change::gone:
      scopes.vm_gone();
      membership.app_gone();
      return election.app_heard(vm);
    case application::change::silent: return election.app_silent(vm);
    case application::change::heard_again: return election.app_heard(vm);
    }
  }
  void hear(swim::news const& n) {
    auto const* const c = std::get_if<swim::member_changed>(&n);
    if (c == nullptr) return;
    if (c->what == swim::change::left) discoverer.node_left(c->member.node);
    if (c->what == swim::change::joined) discoverer.node_back(c->member.node);
    if (c->member.kind != swim::kind::remora) return hear_of_vm(*c);
    if (c->what != swim::change::died) scopes.vm_alive(c->member.node); // It may have been a VM before.
    if (c->what == swim::change::died) {
      election.suspected_dead(c->member.node);
      auto const now = membership.find(c->member.node); // one that was started again died and is alive
      if (!now || now->status == swim::status::dead) scopes.dead(c->member.node);
    }
    look();
  }
  // A VM that only lost its connections, which nobody is blamed for, has the scope's grace period to come back.
  void hear_of_vm(swim::member_changed const& c) {
    absences.hear_membership(c, application.hangs());
    if (c.what == swim::change::died && !c.by.empty()) scopes.vm_dead(c.member.node);
    if (c.what == swim::change::joined || c.what == swim::change::forgotten) scopes.vm_alive(c.member.node);
  }
  void election_runs(bool on) {
    if (!on) return;
    application.set_silence_max(std::max(election.name_lease(), application::silence_min));
    warn_of_sources();
    look();
  }
};

void introduce(node::core& node, all& hosts) {
  auto const us = std::make_shared<neighbours>(neighbours{.node = node,
                                                          .application = hosts.application,
                                                          .membership = hosts.membership,
                                                          .election = hosts.election,
                                                          .discoverer = hosts.discoverer,
                                                          .scopes = hosts.scopes,
                                                          .gateway = hosts.gateway,
                                                          .absences = hosts.absences,
                                                          .names = hosts.names,
                                                          .has_joined = hosts.has_joined});
  node.observe_peers([us](node::effect const&) { us->look(); });
  node.observe_members([us](std::string const&) {
    us->peer_arrives();
    us->look();
  });
  std::weak_ptr const weak(us);
  hosts.gateway.observe([weak](gateway::change const& c) {
    if (auto const now = weak.lock(); now && c.kind == gateway::change::what::vm_sees) now->peer_arrives();
  });
  hosts.gateway.before_vm_joins([weak] {
    if (auto const now = weak.lock()) now->peer_arrives();
  });
  hosts.application.observe([weak](application::change what, std::string const& vm) {
    if (auto const now = weak.lock()) now->hear(what, vm);
  });
  hosts.membership.observe([weak](swim::news const& n) {
    if (auto const now = weak.lock()) now->hear(n);
  });
  hosts.membership.observe_running([weak](bool on) {
    if (auto const now = weak.lock(); now && !on) now->scopes.forget_dead_vms();
  });
  hosts.election.set_survey([weak] {
    auto const now = weak.lock();
    return now ? now->survey() : raft::seen{};
  });
  hosts.application.observe_singleton_problems([weak](std::string const& name) {
    if (auto const now = weak.lock()) now->election.singleton_fails(name);
  });
  hosts.election.set_inquirer([way = hosts.gateway, d = hosts.discoverer](node::self me, raft::inquiry what) {
    return what.about == raft::inquiry::topic::connection ? dial_voter(me, d, std::move(what))
                                                          : inquire(me, way, std::move(what));
  });
  hosts.election.set_host_reader(
      [&node, d = hosts.discoverer](auto const& what, auto const& there, auto const& here, auto& answer) {
        read_hosts(node.name().text(), d.roster(), what, there, here, answer);
      });
  hosts.discoverer.observe([weak](discovery::news const& n) {
    if (auto const now = weak.lock(); now && std::holds_alternative<discovery::refreshed>(n))
      now->warn_of_sources();
  });
  hosts.election.observe_running([weak](bool on) {
    if (auto const now = weak.lock()) now->election_runs(on);
  });
}

} // namespace

all install(node::core& node, begin const& now) {
  hosts::membership const membership(node);
  hosts::election const election(node);
  hosts::scopes const scopes(node);
  all out{.groups = hosts::groups(node),
          .names = {},
          .discoverer = hosts::discoverer(node),
          .application = hosts::application(node),
          .membership = membership,
          .election = election,
          .drainer = hosts::drainer(node, membership, election),
          .scopes = scopes,
          .gateway = hosts::gateway(node)};
  out.shards = hosts::shards(node, election, scopes, out.discoverer);
  out.absences = hosts::absences(node, out.application, out.gateway);
  out.membership.set_absences(out.absences);
  out.groups.set_gateway(out.gateway);
  out.discoverer.set_gateway(out.gateway);
  out.scopes.set_gateway(out.gateway);
  for (auto const& scope : now.pg_scopes)
    if (out.groups.start_scope(scope) != groups::outcome::ok)
      node.tell(node::notice{
          .level = "warning",
          .text =
              fmt::format("the pg scope {} does not run: another process of this node has its name", scope),
          .event = "setting"});
  if (now.registry) {
    out.names.emplace(node, *now.registry);
    out.names->set_gateway(out.gateway);
    out.discoverer.set_names(*out.names);
    out.membership.set_names(*out.names);
    out.shards.set_names(*out.names);
    out.application.observe_hanging([names = *out.names](bool hangs) { names.set_app_hangs(hangs); });
  }
  introduce(node, out);
  report_old_peers(node);
  out.membership.set_gateway(out.gateway); // It hears of a VM after peer_arrives().
  return out;
}

} // namespace remora::hosts
