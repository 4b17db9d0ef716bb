#include "face/report.hpp"

#include "base/node_name.hpp"
#include "dist/flags.hpp"
#include "door/discovery_terms.hpp"
#include "face/absences.hpp"
#include "face/counted_nodes.hpp"
#include "face/entity_summary.hpp"
#include "face/limits.hpp"
#include "face/record.hpp"
#include "face/services.hpp"
#include "face/singletons.hpp"
#include "face/verdict.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <string_view>
#include <vector>

namespace remora::face {

namespace {

using base::ms_of;
using etf::am;
using etf::atoms;
using etf::make;
using terms = std::vector<etf::term>;

etf::term text_or_none(std::string_view text) { return text.empty() ? make(am("none")) : make(text); }

// The handshake does not say the release; what a peer can do tells some apart.
std::string_view dialect(std::uint64_t flags) {
  if ((flags & dist::flag::native_records) != 0) return "29";
  return (flags & dist::flag::altact_sig) != 0 ? "28" : "25 to 27";
}

etf::term peer_record(subject const& s, node::peer_figures const& p) {
  using state = node::peer_figures::state;
  record out;
  out.add("node", p.name);
  out.add("state", am(p.where == state::up ? "up" : p.where == state::dialling ? "dialling" : "awaited"));
  out.add("waiting_bytes", p.waiting_bytes);
  if (p.where != state::up) return out.take();
  out.add("kind", am(s.is_remora(p) ? "remora" : "otp"))
      .add("hidden", p.hidden)
      .add("dialled_here", !p.incoming);
  out.add("address", text_or_none(p.address)).add("creation", p.creation);
  out.add("otp", s.is_remora(p) ? std::string_view("remora") : dialect(p.flags));
  out.add("up_ms", ms_of(s.node.now() - p.since));
  auto const rtt = s.system.round_trip(p.connection);
  out.add("rtt_us", rtt ? std::chrono::duration_cast<std::chrono::microseconds>(*rtt).count() : 0);
  out.add("bytes_in", p.traffic.bytes_in).add("bytes_out", p.traffic.bytes_out);
  out.add("messages_in", p.traffic.signals_in).add("messages_out", p.traffic.signals_out);
  return out.add("busy", p.busy).add("command", p.command).take();
}

terms peer_records(subject const& s) {
  terms out;
  for (auto const& p : s.node.figures()) {
    if (out.size() == reported_max) break;
    out.push_back(peer_record(s, p));
  }
  return out;
}

terms limit_records(subject const& s) {
  terms out;
  for (auto const& l : limits_of(s, s.system.usage()))
    out.push_back(record()
                      .add("limit", am(l.limit))
                      .add("used", static_cast<std::uint64_t>(l.used))
                      .add("max", static_cast<std::uint64_t>(l.max))
                      .take());
  return out;
}

terms scope_records(subject const& s) {
  auto const& g = s.hosts.groups;
  terms out;
  for (auto const& name : g.scopes()) {
    auto const* const scope = g.find(name);
    if (scope == nullptr) continue;
    out.push_back(record()
                      .add("scope", name)
                      .add("groups", scope->user_group_count())
                      .add("joined_here", scope->user_local_count(s.hosts.application.vm().value_or("")))
                      .add("nodes", scope->peer_count())
                      .take());
  }
  return out;
}

terms native_records(hosts::scopes const& all) {
  terms out;
  for (auto const& name : all.names()) {
    auto const f = all.find(name)->figures();
    out.push_back(record()
                      .add("scope", name)
                      .add("entries", f.entries)
                      .add("own", f.own)
                      .add("claims", f.claims)
                      .add("companions", f.followers)
                      .add("conflicts", f.conflicts)
                      .add("diverged", f.diverged)
                      .take());
  }
  return out;
}

etf::term names_record(hosts::names const& n) {
  return record()
      .add("registered", n.count())
      .add("shared_with", n.known().size())
      .add("clashes", n.clashes())
      .take();
}

// Membership lists a VM that has stopped, and a visitor that has gone, as dead.
bool has_departed(subject const& s, counted_nodes const& counted, swim::member const& member) {
  if (member.status != swim::status::dead) return false;
  if (auto const known = s.hosts.absences.find(member.node)) return known->cause == swim::condition::stopped;
  if (has_returned(s, member)) return true;
  return member.kind == swim::kind::beam && !counted.counts(member) && !s.reaches(member.node);
}

terms member_records(subject const& s, std::vector<swim::member> const& members,
                     counted_nodes const& counted) {
  // The members that do not count get only the places that the others leave.
  auto const needed = std::ranges::count_if(members, [&](auto const& one) { return counted.counts(one); });
  auto spare = static_cast<std::ptrdiff_t>(reported_max) - needed;
  terms out;
  for (auto const& one : members) {
    bool const counts = counted.counts(one);
    if (!counts && --spare < 0) continue;
    if (out.size() == reported_max) break;
    out.push_back(record()
                      .add("node", one.node)
                      .add("kind", am(swim::name_of(one.kind)))
                      .add("status", am(swim::name_of(one.status)))
                      .add("for_ms", ms_of(one.for_so_long))
                      .add("companion", text_or_none(one.companion))
                      .add("counts", counts)
                      .add("has_departed", has_departed(s, counted, one))
                      .take());
  }
  return out;
}

etf::term membership_record(subject const& of, discovery::status const& discovered) {
  auto const& m = of.hosts.membership;
  auto const members = m.members();
  counted_nodes const counted(m, members, discovered);
  record out;
  out.add("departed",
          std::ranges::count_if(members, [&](auto const& one) { return has_departed(of, counted, one); }));
  for (auto const s : {swim::status::alive, swim::status::suspect, swim::status::dead, swim::status::left})
    out.add(swim::name_of(s), m.count(s));
  auto const seen = m.metrics();
  auto const refused = m.refusals();
  out.add("multiplier", m.health().self.multiplier);
  out.add("probes", seen.probes)
      .add("probes_failed", seen.probes_failed)
      .add("datagrams_in", seen.packets_in);
  out.add("datagrams_refused", refused.unknown_key + refused.not_authentic);
  return out.add("members", member_records(of, members, counted)).take();
}

// The hosts without which the voters that this node reaches would be no majority.
std::vector<std::string> critical_hosts(node::core const& node, raft::status const& s) {
  std::map<std::string, std::size_t> votes;
  std::size_t all = 0;
  for (auto const& v : s.config.voters) {
    if (node.name() != std::string_view(v.node) && !node.connected(v.node)) continue;
    ++votes[std::string(base::host_of(v.node))];
    ++all;
  }
  std::vector<std::string> out;
  for (auto const& [host, count] : votes)
    if (2 * (all - count) <= s.config.voters.size()) out.push_back(host);
  return out;
}

std::string arbiter_of(raft::options const& o) {
  if (raft::has_lease(o))
    return fmt::format("the {} {}", raft::words_of(o).lease,
                       o.postgres_lease.empty() ? o.kubernetes_lease : o.postgres_lease);
  return raft::chooses_voters(o) ? "automatic voters" : "named voters";
}

etf::term election_record(node::core const& node, hosts::election const& e) {
  auto const s = e.status();
  std::vector<std::string> voters;
  for (auto const& v : s.config.voters) voters.push_back(v.node);
  return record()
      .add("role", am(raft::name_of(s.role)))
      .add("term", s.term)
      .add("leader", text_or_none(s.leader))
      .add("arbiter", arbiter_of(e.settings().core))
      .add("has_voters", !raft::has_lease(e.settings().core))
      .add("lease_holder", s.lease_holder)
      .add("token", s.token)
      .add("lease_ms", ms_of(s.lease_left))
      .add("saving_ms", ms_of(s.saving))
      .add("voters", voters)
      .add("critical_hosts", s.leader.empty() || raft::has_lease(e.settings().core)
                                 ? std::vector<std::string>()
                                 : critical_hosts(node, s))
      .add("abstains", text_or_none(e.why_abstaining()))
      .take();
}

terms entity_records(hosts::shards const& shards) {
  terms out;
  for (auto const& kind : shards.status()) {
    if (out.size() == reported_max) break;
    out.push_back(kind_record(kind).take());
  }
  return out;
}

terms singleton_records(subject const& s) {
  terms out;
  for (auto const& [name, vm] : locate_singletons(s)) {
    if (out.size() == reported_max) break;
    out.push_back(record().add("name", name).add("node", text_or_none(vm)).take());
  }
  return out;
}

terms warning_records(chronicle const& c) {
  terms out;
  for (auto const& w : c.warnings())
    out.push_back(record()
                      .add("time_unix_ms", w.unix_ms)
                      .add("level", am(w.level))
                      .add("event", w.event)
                      .add("text", w.text)
                      .take());
  return out;
}

etf::term settings_record(subject const& s) {
  record out;
  out.add("net_ticktime",
          std::int64_t{s.node.options().limits.connection.tick_time / std::chrono::seconds(1)});
  if (s.hosts.names)
    out.add("prevent_overlapping_partitions", s.hosts.names->options().prevent_overlapping_partitions);
  if (auto const& election = s.hosts.election;
      election.started() && election.settings().core.cluster_size > 0)
    out.add("cluster_size", election.settings().core.cluster_size);
  if (s.hosts.names) out.add("connect_all", s.hosts.names->options().connect_all);
  return out.add("only_dials", s.node.options().only_dials).add("tls", s.node.options().over_tls).take();
}

} // namespace

etf::term report(subject const& s) {
  auto const& h = s.hosts;
  auto const& node = s.node;
  record out;
  out.add("node", node.name()).add("version", s.program.version).add("creation", node.creation());
  out.add("hidden", node.options().hidden).add("port", s.system.port()).add("os_pid", s.program.os_pid);
  out.add("uptime_ms", ms_of(node.now() - node.started_at())).add("time_unix_ms", s.system.unix_ms());
  out.add("visible", atoms(node.peers(true, false))).add("hidden_peers", atoms(node.peers(false, true)));
  out.add("processes", node.process_count()).add("settings", settings_record(s));
  auto const problems = find_problems(s);
  std::vector<std::string> not_ready;
  for (auto const& one : problems)
    if (one.blocks_readiness()) not_ready.push_back(one.text);
  out.add("problems", problems_term(problems));
  out.add("not_ready", not_ready).add("limits", limit_records(s)).add("peers", peer_records(s));
  if (h.application.vm())
    out.add("vm", record()
                      .add("node", *h.application.vm())
                      .add("silent", h.application.silent())
                      .add("lacks_ipv6", vm_lacks_ipv6(s))
                      .take());
  if (h.names) out.add("names", names_record(*h.names));
  out.add("scopes", scope_records(s));
  if (auto native = native_records(h.scopes); !native.empty()) out.add("native_scopes", std::move(native));
  auto const discovered = h.discoverer.configured() ? h.discoverer.status() : discovery::status{};
  if (h.discoverer.configured()) {
    auto status = discovered;
    if (status.nodes.size() > reported_max) status.nodes.resize(reported_max);
    out.add("discovery", door::to_term(status, true, node.now()));
  }
  out.add("absences", absences_term(find_absent_nodes(s, discovered)));
  if (h.membership.started()) out.add("membership", membership_record(s, discovered));
  if (h.election.started()) out.add("election", election_record(node, h.election));
  out.add("singletons", singleton_records(s));
  if (auto kinds = entity_records(h.shards); !kinds.empty()) out.add("entities", std::move(kinds));
  if (auto const pool = own_pool(s); !pool.empty()) out.add("pool", pool);
  if (s.program.own_certificate) {
    auto const ours = s.program.own_certificate();
    out.add("tls", record()
                       .add("certificate", ours.name)
                       .add("certificate_source", ours.source)
                       .add("certificate_until", ours.until)
                       .add("days_left", ours.days_left)
                       .add("expired", ours.has_expired)
                       .add("unverified", !ours.is_verified)
                       .take());
  }
  return out.add("warnings", warning_records(*s.events)).take();
}

etf::term own_view(subject const& s) {
  auto const& h = s.hosts;
  record out;
  out.add("node", s.node.name()).add("kind", am("remora")).add("answered", true);
  out.add("version", s.program.version).add("sees", h.gateway.cluster_nodes());
  out.add("hidden", s.node.options().hidden);
  auto hidden_members = s.node.members();
  std::erase_if(hidden_members, [&](auto const& peer) {
    return !s.node.is_hidden(peer) || h.gateway.vm_sees(peer) || peer == h.gateway.vm();
  });
  if (!hidden_members.empty()) out.add("sees_hidden", hidden_members);
  out.add("time_unix_ms", s.system.unix_ms()).add("settings", settings_record(s));
  if (h.names) out.add("names", h.names->count());
  if (h.membership.started()) out.add("alive", h.membership.count(swim::status::alive));
  if (h.election.started()) out.add("leader", text_or_none(h.election.status().leader));
  return out.add("problems", problems_term(without_warnings(find_problems(s)))).take();
}

} // namespace remora::face
