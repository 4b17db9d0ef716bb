#include "face/metrics.hpp"

#include "face/absences.hpp"
#include "face/limits.hpp"
#include "face/reading.hpp"
#include "face/services.hpp"
#include "face/verdict.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <initializer_list>
#include <utility>

namespace remora::face {

namespace {

using type = metric_type;

double seconds(base::duration d) { return std::chrono::duration<double>(d).count(); }
double number(std::uint64_t n) { return static_cast<double>(n); }

// Prometheus sees no increase in a series that begins above zero, so these are written before their first loss.
constexpr std::array loss_reasons{
    "bad_frame", "connection_age", "connection_closed", "disconnect",   "discovery",   "expelled",
    "global",    "has_companion",  "net_tick_timeout",  "outbox_limit", "ping_failed", "protocol_violation",
    "timeout"};
static_assert(loss_reasons.size() < metrics::reasons_max);

// One look at the node, for all metrics.
struct look {
  subject const& of;
  std::vector<node::peer_figures> peers;
  std::vector<peer_labels::row> rows;
  process_usage process;
  double start_time;
  base::histogram const& loop_delay;
  std::map<std::string, std::uint64_t> const& losses;
  std::uint64_t reconnections;
  std::uint64_t elections;
  swim::metrics members;
  raft::status election;
  discovery::status discovered;
  std::vector<shard::kind_status> kinds;
  etf::view services;
  etf::term pool;

  base::time_point now() const { return of.node.now(); }
  hosts::all const& hosts() const { return of.hosts; }
};

// Takes the values of one metric; the names of its labels are those that it was declared with.
class samples {
public:
  samples(exposition& to, std::string_view labels) : to_(to), names_(labels) {}

  template <class Value>
  void add(Value const& value, std::initializer_list<std::string_view> texts = {}) {
    std::array<label, 3> labels;
    std::size_t count = 0;
    auto names = names_;
    for (auto const text : texts) {
      auto const end = std::min(names.find(' '), names.size());
      labels.at(count++) = {names.substr(0, end), text};
      names.remove_prefix(std::min(end + 1, names.size()));
    }
    to_.add(value, std::span(labels.data(), count));
  }

private:
  exposition& to_;
  std::string_view names_;
};

struct metric {
  std::string_view name;
  metric_type what;
  std::string_view unit;
  std::string_view labels; // parted by spaces
  std::string_view help;
  void (*read)(look const&, samples&);
};

template <class Read>
void each_peer(look const& l, samples& to, Read read) {
  for (auto const& row : l.rows) to.add(read(row.figures), {row.label});
}

void add_states(look const& l, samples& to) {
  static constexpr std::array<std::string_view, 3> names{"dialling", "awaited", "up"};
  std::array<double, 3> counts{};
  for (auto const& p : l.peers) ++counts.at(static_cast<std::size_t>(p.where));
  for (std::size_t i = 0; i < names.size(); ++i) to.add(counts.at(i), {names.at(i)});
}

// Of each scope that `read` knows, the first scopes_max of them by name; the others are one.
template <class Names, class Read>
void each_named(Names const& names, samples& to, Read read) {
  double rest = 0;
  std::size_t count = 0;
  for (auto const& name : names) {
    std::optional<double> const value = read(name);
    if (!value) continue;
    if (++count > metrics::scopes_max)
      rest += *value;
    else
      to.add(*value, {name});
  }
  if (count > metrics::scopes_max) to.add(rest, {peer_labels::other});
}

template <class Read>
void each_scope(look const& l, samples& to, Read read) {
  auto const& groups = l.hosts().groups;
  each_named(groups.scopes(), to, [&](auto const& name) {
    auto const* const scope = groups.find(name);
    return scope != nullptr ? std::optional<double>(read(*scope)) : std::nullopt;
  });
}

void each_native(look const& l, samples& to, std::uint64_t (*read)(scope::figures const&)) {
  auto const& scopes = l.hosts().scopes;
  each_named(scopes.names(), to,
             [&](auto const& name) { return number(read(scopes.find(name)->figures())); });
}

// Each node reports its own share, so that a sum over the instances is the cluster's.
template <class Read>
void each_kind(look const& l, samples& to, Read read) {
  for (auto const& kind : std::span(l.kinds).first(std::min(l.kinds.size(), shard::kinds_max))) {
    auto const own = std::ranges::find(kind.hosts, l.of.node.name().text(), &shard::host_status::node);
    to.add(number(read(kind, own == kind.hosts.end() ? shard::host_status{} : *own)), {kind.kind});
  }
}

// A VM that does not report has no sample, because a zero would look like a reset of the counter.
void add_troubles(look const& l, samples& to, std::string_view count) {
  for (auto const& kind : l.kinds)
    if (auto const troubles = l.hosts().shards.troubles(kind.kind); !troubles.empty())
      to.add(static_cast<double>(number_of(troubles, count)), {kind.kind});
}

// Only durable kinds report their sends.
void add_sends(look const& l, samples& to, std::string_view figure, double divisor) {
  for (auto const& kind : l.kinds) {
    auto const troubles = l.hosts().shards.troubles(kind.kind);
    if (auto const sends = part_of(troubles, "pending_sends"); !sends.empty())
      to.add(static_cast<double>(number_of(sends, figure)) / divisor, {kind.kind});
  }
}

// This node's own pool, and those of its VM's services.
template <class Add>
void each_pool(look const& l, Add add) {
  if (!l.pool.empty()) add(l.of.node.name().text(), *l.pool);
  for (auto const service : items_in(l.services))
    if (auto const pool = part_of(service, "pool"); !pool.empty()) add(text_of(service, "node"), pool);
}

void add_pools(look const& l, samples& to, std::string_view figure) {
  each_pool(l, [&](std::string_view node, etf::view pool) {
    to.add(static_cast<double>(number_of(pool, figure)), {node});
  });
}

void add_oldest_jobs(look const& l, samples& to) {
  each_pool(l, [&](std::string_view node, etf::view pool) {
    to.add(static_cast<double>(number_of(pool, "oldest_job_ms")) / 1'000,
           {node, text_of(pool, "oldest_job")});
  });
}

void add_claims(look const& l, samples& to) {
  auto const& scopes = l.hosts().scopes;
  auto const names = scopes.names();
  base::histogram all;
  for (auto const& name : names) all += scopes.find(name)->figures().confirmed;
  if (!names.empty()) to.add(all);
}

void add_members(look const& l, samples& to) {
  if (!l.hosts().membership.started()) return;
  for (auto const s : {swim::status::alive, swim::status::suspect, swim::status::dead, swim::status::left})
    to.add(number(l.hosts().membership.count(s)), {swim::name_of(s)});
}

void add_absent_nodes(look const& l, samples& to) {
  auto all = find_absent_nodes(l.of, l.discovered);
  std::erase_if(all, [](absent_node const& one) { return one.follows_vm; });
  for (auto const cause : absence_causes)
    to.add(static_cast<double>(std::ranges::count(all, cause, &absent_node::word)), {cause});
}

// Metrics of a service that does not run are not there.
template <class Value>
void if_member(look const& l, samples& to, Value const& value) {
  if (l.hosts().membership.started()) to.add(value);
}
template <class Value>
void if_election(look const& l, samples& to, Value const& value) {
  if (l.hosts().election.started()) to.add(value);
}
template <class Value>
void if_names(look const& l, samples& to, Value read) {
  if (l.hosts().names) to.add(read(*l.hosts().names));
}

void add_refusals(look const& l, samples& to) {
  if (!l.hosts().membership.started()) return;
  auto const r = l.hosts().membership.refusals();
  to.add(number(r.malformed), {"malformed"});
  to.add(number(r.unknown_key), {"unknown_key"});
  to.add(number(r.not_authentic), {"not_authentic"});
  to.add(number(r.replayed), {"replayed"});
}

void add_listed(look const& l, samples& to) {
  if (!l.hosts().discoverer.configured()) return;
  double up = 0;
  double missing = 0;
  for (auto const& node : l.discovered.nodes) (node.companion && !node.companion->up ? missing : up) += 1;
  to.add(up, {"connected"});
  to.add(missing, {"missing"});
}

constexpr std::array all{
    metric{"remora_build", type::info, "", "version node", "Version and node name",
           [](look const& l, samples& to) {
             to.add(1.0, {l.of.program.version, l.of.node.name().text()});
           }},
    metric{"remora_peers", type::gauge, "", "state", "Peers by connection state", add_states},
    metric{"remora_peer_up", type::gauge, "", "peer", "1 for each connected peer; for `other`, their count",
           [](look const& l, samples& to) {
             for (auto const& row : l.rows) to.add(number(row.peers), {row.label});
           }},
    metric{"remora_peer_connected_seconds", type::gauge, "seconds", "peer", "Age of the connection",
           [](look const& l, samples& to) {
             for (auto const& row : l.rows)
               if (row.peers > 0) to.add(seconds(l.now() - row.figures.since), {row.label});
           }},
    metric{"remora_peer_rtt_seconds", type::gauge, "seconds", "peer",
           "TCP round-trip time, as measured by the kernel",
           [](look const& l, samples& to) {
             for (auto const& row : l.rows)
               if (row.label != peer_labels::other)
                 if (auto const rtt = l.of.system.round_trip(row.figures.connection))
                   to.add(seconds(*rtt), {row.label});
           }},
    metric{"remora_peer_received_bytes", type::counter, "bytes", "peer", "Bytes received",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.bytes_in); });
           }},
    metric{"remora_peer_sent_bytes", type::counter, "bytes", "peer", "Bytes sent",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.bytes_out); });
           }},
    metric{"remora_peer_received_messages", type::counter, "", "peer", "Messages and other signals received",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.signals_in); });
           }},
    metric{"remora_peer_sent_messages", type::counter, "", "peer", "Messages and other signals sent",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.signals_out); });
           }},
    metric{"remora_peer_outbox_bytes", type::gauge, "bytes", "peer", "Bytes in the send queue",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.waiting_bytes); });
           }},
    metric{"remora_peer_busy", type::gauge, "", "peer", "1 while senders are suspended (outbox-high-mark)",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return f.busy ? 1.0 : 0.0; });
           }},
    metric{"remora_peer_losses", type::counter, "", "reason", "Connections lost, except those of local commands",
           [](look const& l, samples& to) {
             for (auto const& [reason, count] : l.losses) to.add(number(count), {reason});
           }},
    metric{"remora_peer_reconnections", type::counter, "", "", "Connections made again to a peer that had not restarted",
           [](look const& l, samples& to) { to.add(number(l.reconnections)); }},
    metric{"remora_connections", type::counter, "", "", "Connections established",
           [](look const& l, samples& to) { to.add(number(l.of.node.counts().connections)); }},
    metric{"remora_handshakes_failed", type::counter, "", "", "Failed handshakes, as from a wrong cookie",
           [](look const& l, samples& to) { to.add(number(l.of.node.counts().handshakes_failed)); }},
    metric{"remora_dials_failed", type::counter, "", "", "Failed connection attempts",
           [](look const& l, samples& to) { to.add(number(l.of.node.counts().dials_failed)); }},
    metric{"remora_connections_refused", type::counter, "", "",
           "Connections closed for violating the protocol or a limit",
           [](look const& l, samples& to) { to.add(number(l.of.node.counts().frames_refused)); }},
    metric{"remora_processes", type::gauge, "", "", "Live native processes",
           [](look const& l, samples& to) { to.add(number(l.of.node.process_count())); }},
    metric{"remora_processes_spawned", type::counter, "", "", "Native processes spawned",
           [](look const& l, samples& to) { to.add(number(l.of.node.counts().spawned)); }},
    metric{"remora_call_duration_seconds", type::histogram, "seconds", "",
           "Duration of outgoing remote calls",
           [](look const& l, samples& to) { to.add(l.of.node.calls()); }},
    metric{"remora_loop_delay_seconds", type::histogram, "seconds", "", "Event loop delay",
           [](look const& l, samples& to) { to.add(l.loop_delay); }},
    metric{"remora_problems", type::gauge, "", "kind", "Current problems; `remora status` lists them",
           [](look const& l, samples& to) {
             auto found = find_problems(l.of);
             for (auto& one : judge_services(l.services)) found.push_back(std::move(one));
             for (std::size_t i = 0; i < problem_kinds.size(); ++i) {
               auto const count = std::ranges::count(found, static_cast<problem_kind>(i), &problem::kind);
               to.add(static_cast<double>(count), {problem_kinds.at(i)});
             }
           }},
    metric{"remora_certificate_expiry_timestamp_seconds", type::gauge, "seconds", "",
           "Under TLS, the Unix time at which the first certificate in this node's own chains expires",
           [](look const& l, samples& to) {
             if (auto const& first = l.of.program.own_certificate) to.add(static_cast<double>(first().unix_time));
           }},
    metric{"remora_limit_used_ratio", type::gauge, "ratio", "limit",
           "Fraction of a limit in use, for the fullest peer or process",
           [](look const& l, samples& to) {
             for (auto const& use : limits_of(l.of, l.process)) to.add(use.ratio(), {use.limit});
           }},

    metric{
        "remora_global_names", type::gauge, "", "", "Registered global names",
        [](look const& l, samples& to) { if_names(l, to, [](auto const& n) { return number(n.count()); }); }},
    metric{"remora_global_nodes", type::gauge, "", "", "Other nodes that share the global names",
           [](look const& l, samples& to) {
             if_names(l, to, [](auto const& n) { return number(n.known().size()); });
           }},
    metric{"remora_global_clashes", type::counter, "", "", "Global name conflicts resolved after partitions",
           [](look const& l, samples& to) {
             if_names(l, to, [](auto const& n) { return number(n.clashes()); });
           }},
    metric{"remora_global_request_duration_seconds", type::histogram, "seconds", "",
           "Duration of this node's global registrations",
           [](look const& l, samples& to) { if_names(l, to, [](auto const& n) { return n.requests(); }); }},
    metric{"remora_groups", type::gauge, "", "scope", "Process groups",
           [](look const& l, samples& to) {
             each_scope(l, to, [](auto const& s) { return number(s.user_group_count()); });
           }},
    metric{"remora_group_memberships", type::gauge, "", "scope", "Local group memberships",
           [](look const& l, samples& to) {
             each_scope(l, to, [](auto const& s) { return number(s.user_local_count()); });
           }},

    metric{"remora_absent_nodes", type::gauge, "", "cause",
           "Nodes that hang, or that have stopped, crashed or become unreachable within ten minutes",
           add_absent_nodes},
    metric{"remora_members", type::gauge, "", "status", "Cluster members", add_members},
    metric{"remora_membership_health", type::gauge, "", "", "Lifeguard's timeout multiplier; 1 is healthy",
           [](look const& l, samples& to) {
             if_member(l, to, number(l.hosts().membership.health().self.multiplier));
           }},
    metric{"remora_probe_rtt_seconds", type::histogram, "seconds", "", "Round-trip time of direct probes",
           [](look const& l, samples& to) { if_member(l, to, l.members.round_trips); }},
    metric{"remora_dissemination_duration_seconds", type::histogram, "seconds", "",
           "Time taken to gossip a change or event",
           [](look const& l, samples& to) { if_member(l, to, l.members.spreads); }},
    metric{"remora_probes", type::counter, "", "", "Probes sent",
           [](look const& l, samples& to) { if_member(l, to, number(l.members.probes)); }},
    metric{"remora_probes_failed", type::counter, "", "", "Probes without a direct answer",
           [](look const& l, samples& to) { if_member(l, to, number(l.members.probes_failed)); }},
    metric{"remora_suspicions", type::counter, "", "", "Suspicions raised by this node",
           [](look const& l, samples& to) { if_member(l, to, number(l.members.suspicions)); }},
    metric{"remora_refutations", type::counter, "", "", "Suspicions refuted by this node",
           [](look const& l, samples& to) { if_member(l, to, number(l.members.refutations)); }},
    metric{"remora_deaths", type::counter, "", "", "Members declared dead",
           [](look const& l, samples& to) { if_member(l, to, number(l.members.deaths)); }},
    metric{"remora_datagrams_received_bytes", type::counter, "bytes", "", "Membership bytes received",
           [](look const& l, samples& to) { if_member(l, to, number(l.members.bytes_in)); }},
    metric{"remora_datagrams_sent_bytes", type::counter, "bytes", "", "Membership bytes sent",
           [](look const& l, samples& to) { if_member(l, to, number(l.members.bytes_out)); }},
    metric{"remora_datagrams_refused", type::counter, "", "reason",
           "Datagrams rejected as unauthentic, replayed or malformed", add_refusals},

    metric{"remora_election_leader", type::gauge, "", "", "1 on the leader",
           [](look const& l, samples& to) {
             if_election(l, to, l.election.role == raft::role::leader ? 1.0 : 0.0);
           }},
    metric{"remora_election_has_leader", type::gauge, "", "",
           "1 while a leader is known, or another node renews the lease in Kubernetes or PostgreSQL",
           [](look const& l, samples& to) {
             if_election(l, to, l.election.leader.empty() && l.election.lease_holder.empty() ? 0.0 : 1.0);
           }},
    metric{"remora_election_term", type::gauge, "", "", "Current election term",
           [](look const& l, samples& to) { if_election(l, to, number(l.election.term)); }},
    metric{"remora_election_leader_changes", type::counter, "", "", "Leader changes observed",
           [](look const& l, samples& to) { if_election(l, to, number(l.elections)); }},
    metric{"remora_election_lease_seconds", type::gauge, "seconds", "",
           "Remaining lease; 0 unless this node leads",
           [](look const& l, samples& to) { if_election(l, to, seconds(l.election.lease_left)); }},
    metric{"remora_election_voters", type::gauge, "", "", "Number of voters",
           [](look const& l, samples& to) { if_election(l, to, number(l.election.config.voters.size())); }},
    metric{"remora_election_save_duration_seconds", type::histogram, "seconds", "",
           "Time taken to persist the election state",
           [](look const& l, samples& to) { if_election(l, to, l.hosts().election.saves()); }},

    metric{"remora_native_scope_entries", type::gauge, "", "scope", "Names and memberships, cluster-wide",
           [](look const& l, samples& to) {
             each_native(l, to, [](scope::figures const& f) -> std::uint64_t { return f.entries; });
           }},
    metric{"remora_native_scope_claims", type::gauge, "", "scope", "Local registrations awaiting arbitration",
           [](look const& l, samples& to) {
             each_native(l, to, [](scope::figures const& f) -> std::uint64_t { return f.claims; });
           }},
    metric{"remora_native_scope_conflicts", type::counter, "", "scope", "Local names lost in conflicts",
           [](look const& l, samples& to) {
             each_native(l, to, [](scope::figures const& f) { return f.conflicts; });
           }},
    metric{"remora_native_scope_claim_duration_seconds", type::histogram, "seconds", "",
           "Duration of arbitration", add_claims},
    metric{"remora_native_scope_diverged", type::counter, "", "scope",
           "Repaired checksum mismatches; any indicates a bug",
           [](look const& l,
              samples& to) { each_native(l, to, [](scope::figures const& f) { return f.diverged; }); }},

    metric{"remora_entities", type::gauge, "", "name", "Entities on this node",
           [](look const& l, samples& to) {
             each_kind(l, to, [](auto const&, auto const& own) { return own.entities; });
           }},
    metric{"remora_entity_queued_messages", type::gauge, "", "name", "Messages that wait for this node's entities",
           [](look const& l, samples& to) { add_troubles(l, to, "queue"); }},
    metric{"remora_entity_restarts", type::counter, "", "name", "Abnormal exits of entities",
           [](look const& l, samples& to) { add_troubles(l, to, "restarts"); }},
    metric{"remora_entity_failed_starts", type::counter, "", "name", "Starts of entities that failed",
           [](look const& l, samples& to) { add_troubles(l, to, "failed_starts"); }},
    metric{"remora_entity_expired_calls", type::counter, "", "name", "Calls whose callers gave up while they were queued",
           [](look const& l, samples& to) { add_troubles(l, to, "expired_calls"); }},
    metric{"remora_entity_dropped_messages", type::counter, "", "name", "Sent messages that were, or may have been, lost",
           [](look const& l, samples& to) { add_troubles(l, to, "dropped_messages"); }},
    metric{"remora_entity_store_failures", type::counter, "", "name", "Loads, commits, sends and polls that failed in the store",
           [](look const& l, samples& to) { add_troubles(l, to, "store_failures"); }},
    metric{"remora_entity_forced_stops", type::counter, "", "name", "Busy entities that this node had to stop",
           [](look const& l, samples& to) {
             each_kind(l, to, [](auto const& kind, auto const&) { return kind.losses.forced_stops; });
           }},
    metric{"remora_entity_abandoned_messages", type::counter, "", "name", "Accepted messages that this node's entities left unfinished",
           [](look const& l, samples& to) {
             each_kind(l, to, [](auto const& kind, auto const&) { return kind.losses.abandoned_messages; });
           }},
    metric{"remora_durable_pending_sends", type::gauge, "", "name", "Pending sends of this node's durable entities",
           [](look const& l, samples& to) { add_sends(l, to, "count", 1); }},
    metric{"remora_durable_oldest_send_age_seconds", type::gauge, "seconds", "name", "Age of this node's oldest pending send, or 0",
           [](look const& l, samples& to) { add_sends(l, to, "age_ms", 1'000); }},
    metric{"remora_shards", type::gauge, "", "name", "Shards that this node owns",
           [](look const& l, samples& to) {
             each_kind(l, to, [](auto const&, auto const& own) { return own.shards; });
           }},
    metric{"remora_shards_unowned", type::gauge, "", "name", "Shards that no node owns",
           [](look const& l, samples& to) {
             each_kind(l, to, [](auto const& kind, auto const&) { return kind.unowned; });
           }},
    metric{"remora_shard_moves", type::counter, "", "name", "Moves of shards between any two nodes",
           [](look const& l, samples& to) {
             each_kind(l, to, [](auto const& kind, auto const&) { return kind.moves; });
           }},

    metric{
        "remora_discovery_source_up", type::gauge, "", "source", "1 if the source's last answer was complete",
        [](look const& l, samples& to) {
          for (auto const& s : l.discovered.sources) to.add(s.answered && !s.trouble ? 1.0 : 0.0, {s.source});
        }},
    metric{"remora_discovery_source_nodes", type::gauge, "", "source", "Nodes that the source lists",
           [](look const& l, samples& to) {
             for (auto const& s : l.discovered.sources) to.add(number(s.nodes), {s.source});
           }},
    metric{"remora_discovery_nodes", type::gauge, "", "state", "Discovered nodes by connection state",
           add_listed},
    metric{"remora_vm_up", type::gauge, "", "", "1 while the application's VM responds",
           [](look const& l, samples& to) {
             auto const& vm = l.hosts().application;
             if (!vm.vm() && l.of.node.options().app_nodes.empty()) return; // it has none
             to.add(vm.vm() && !vm.silent() ? 1.0 : 0.0);
           }},

    metric{"remora_service_up", type::gauge, "", "service", "1 if the VM's native service answered within 1 s",
           [](look const& l, samples& to) {
             for (auto const one : items_in(l.services))
               to.add(text_of(one, "state") == "running" ? 1.0 : 0.0, {text_of(one, "node")});
           }},
    metric{"remora_service_crashes", type::counter, "", "service", "Exits and failed restarts of its program",
           [](look const& l, samples& to) {
             for (auto const one : items_in(l.services))
               to.add(static_cast<double>(number_of(one, "crashes")), {text_of(one, "node")});
           }},
    metric{"remora_pool_threads", type::gauge, "", "service", "Threads for blocking work, from the first job on",
           [](look const& l, samples& to) { add_pools(l, to, "threads"); }},
    metric{"remora_pool_busy_threads", type::gauge, "", "service", "Threads that run a job",
           [](look const& l, samples& to) { add_pools(l, to, "busy"); }},
    metric{"remora_pool_queued_jobs", type::gauge, "", "service", "Jobs that wait for a thread",
           [](look const& l, samples& to) { add_pools(l, to, "queued"); }},
    metric{"remora_pool_oldest_job_age_seconds", type::gauge, "seconds", "service function",
           "Age of the oldest running job, or 0", add_oldest_jobs},

    metric{"process_cpu_seconds", type::counter, "seconds", "", "User and system CPU time",
           [](look const& l, samples& to) { to.add(l.process.cpu_seconds); }},
    metric{"process_resident_memory_bytes", type::gauge, "bytes", "", "Resident memory",
           [](look const& l, samples& to) { to.add(number(l.process.resident_bytes)); }},
    metric{"process_virtual_memory_bytes", type::gauge, "bytes", "", "Virtual memory",
           [](look const& l, samples& to) { to.add(number(l.process.virtual_bytes)); }},
    metric{"process_open_fds", type::gauge, "", "", "Open file descriptors",
           [](look const& l, samples& to) { to.add(number(l.process.descriptors)); }},
    metric{"process_max_fds", type::gauge, "", "", "File descriptor limit",
           [](look const& l, samples& to) { to.add(number(l.process.descriptors_max)); }},
    metric{"process_start_time_seconds", type::gauge, "seconds", "", "Start time since the Unix epoch",
           [](look const& l, samples& to) { to.add(l.start_time); }},

    // The names of prometheus.erl, and what the Erlang-Distribution dashboard joins them with.
    metric{"rabbitmq_identity", type::info, "", "rabbitmq_node rabbitmq_cluster",
           "Identifies the node to RabbitMQ's dashboard",
           [](look const& l, samples& to) { to.add(1.0, {l.of.node.name().text(), "remora"}); }},
    metric{"erlang_vm_dist_node_state", type::gauge, "", "peer", "1 pending, 3 up",
           [](look const& l, samples& to) { each_peer(l, to, [](auto const&) { return 3.0; }); }},
    metric{"erlang_vm_dist_node_queue_size_bytes", type::gauge, "bytes", "peer",
           "Equals remora_peer_outbox_bytes",
           [](look const& l,
              samples& to) { each_peer(l, to, [](auto const& f) { return number(f.waiting_bytes); }); }},
    metric{"erlang_vm_dist_recv_bytes", type::gauge, "bytes", "peer",
           "Equals remora_peer_received_bytes_total",
           [](look const& l,
              samples& to) { each_peer(l, to, [](auto const& f) { return number(f.traffic.bytes_in); }); }},
    metric{"erlang_vm_dist_recv_cnt", type::gauge, "", "peer", "Socket reads",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.reads); });
           }},
    metric{"erlang_vm_dist_recv_max_bytes", type::gauge, "bytes", "peer", "Largest socket read",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.read_max); });
           }},
    metric{"erlang_vm_dist_recv_avg_bytes", type::gauge, "bytes", "peer", "Mean socket read",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) {
               return f.traffic.reads == 0 ? 0.0 : number(f.traffic.bytes_in / f.traffic.reads);
             });
           }},
    metric{"erlang_vm_dist_send_bytes", type::gauge, "bytes", "peer", "Equals remora_peer_sent_bytes_total",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.bytes_out); });
           }},
    metric{"erlang_vm_dist_send_cnt", type::gauge, "", "peer", "Socket writes",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.writes); });
           }},
    metric{"erlang_vm_dist_send_max_bytes", type::gauge, "bytes", "peer", "Largest socket write",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.traffic.write_max); });
           }},
    metric{"erlang_vm_dist_send_avg_bytes", type::gauge, "bytes", "peer", "Mean socket write",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) {
               return f.traffic.writes == 0 ? 0.0 : number(f.traffic.bytes_out / f.traffic.writes);
             });
           }},
    metric{"erlang_vm_dist_send_pend_bytes", type::gauge, "bytes", "peer", "Equals remora_peer_outbox_bytes",
           [](look const& l, samples& to) {
             each_peer(l, to, [](auto const& f) { return number(f.waiting_bytes); });
           }},
};

} // namespace

void metrics::counted::connected(std::string const& peer, std::uint32_t creation) {
  if (creations.size() >= peers_remembered_max) creations.clear();
  auto const [known, is_new] = creations.try_emplace(peer, creation);
  if (!is_new && std::exchange(known->second, creation) == creation) ++reconnections;
}

metrics::metrics(subject s) : subject_(std::move(s)), counted_(std::make_shared<counted>()) {
  for (auto const* const reason : loss_reasons) counted_->losses.emplace(reason, 0);
  counted_->losses.emplace(peer_labels::other, 0);
  subject_.node.observe_peers([c = counted_, &node = subject_.node](node::effect const& e) {
    if (auto const* const up = std::get_if<node::peer_up>(&e); up != nullptr && !up->command)
      c->connected(up->node, node.creation_of(up->node));
    auto const* const down = std::get_if<node::peer_down>(&e);
    if (down == nullptr || down->command) return;
    // While a VM starts, a hidden companion may dial it and hang up several times.
    if (down->reason == "has_companion") c->creations.erase(down->node);
    auto const& reason = down->word.empty() ? down->reason : down->word;
    bool const room = c->losses.size() < reasons_max || c->losses.contains(reason);
    ++c->losses[room ? reason : std::string(peer_labels::other)];
  });
  subject_.hosts.election.observe([c = counted_](raft::news const& n) {
    if (std::holds_alternative<raft::leader_elected>(n)) ++c->elections;
  });
}

std::string metrics::write(exposition::form f, etf::view services) {
  auto const& h = subject_.hosts;
  auto peers = subject_.node.figures();
  auto rows = peers_.fold(peers);
  if (!start_time_)
    start_time_ = number(static_cast<std::uint64_t>(subject_.system.unix_ms())) / 1e3 -
                  seconds(subject_.node.now() - subject_.node.started_at());
  look const seen{.of = subject_,
                  .peers = std::move(peers),
                  .rows = std::move(rows),
                  .process = subject_.system.usage(),
                  .start_time = *start_time_,
                  .loop_delay = loop_delay_,
                  .losses = counted_->losses,
                  .reconnections = counted_->reconnections,
                  .elections = counted_->elections,
                  .members = h.membership.started() ? h.membership.metrics() : swim::metrics{},
                  .election = h.election.started() ? h.election.status() : raft::status{},
                  .discovered = h.discoverer.configured() ? h.discoverer.status() : discovery::status{},
                  .kinds = h.shards.status(),
                  .services = services,
                  .pool = own_pool(subject_)};
  exposition out(f);
  for (auto const& one : all) {
    out.begin({.name = one.name, .type = one.what, .unit = one.unit, .help = one.help});
    samples to(out, one.labels);
    one.read(seen, to);
  }
  return out.finish();
}

std::vector<described> all_metrics() {
  std::vector<described> out;
  out.reserve(all.size());
  for (auto const& one : all)
    out.push_back({.name = sample_name({one.name, one.what, one.unit, one.help}),
                   .type = name_of(one.what),
                   .labels = one.labels,
                   .help = one.help});
  return out;
}

std::string metrics_table() {
  std::string out = "| metric | type | labels | meaning |\n|---|---|---|---|\n";
  for (auto const& one : all_metrics())
    out += fmt::format("| `{}` | {} | {} | {} |\n", one.name, one.type, one.labels, one.help);
  return out;
}

} // namespace remora::face
