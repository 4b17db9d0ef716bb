#include "cli/together.hpp"

#include "base/address.hpp"
#include "base/node_name.hpp"
#include "discovery/node_name.hpp"
#include "io/resolve.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace remora::cli {

namespace {

template <class Range, class T>
bool has(Range const& all, T const& one) {
  return std::find(all.begin(), all.end(), one) != all.end();
}

// Nobody configures this node while it runs: what is not started or listed now never is.
bool runs_alone(runtime_options const& o) { return o.app_nodes.empty() && !o.lifeline_stdin; }

template <class Source>
bool has_source(runtime_options const& o) {
  auto const& all = o.discovery->core.sources;
  return std::any_of(all.begin(), all.end(), [](auto const& s) { return std::holds_alternative<Source>(s); });
}

bool is_loopback(std::string_view host) {
  auto const address = base::read_address(host);
  return host == "localhost" || (address && address->is_loopback());
}

// Written, and of no use.
struct without_use {
  std::string_view option;
  bool used;
  std::string_view why_not;
};

void find_unused(settings const& s, runtime_options const& o, std::vector<std::string>& out) {
  using namespace discovery;
  bool const api = has_source<kubernetes>(o);
  bool const group = has_source<multicast>(o);
  bool const epmds = has_source<epmd_hosts>(o) || has_source<hosts_file>(o);
  constexpr std::string_view no_api = "without --discover kubernetes:..";
  constexpr std::string_view no_group = "without --discover multicast:..";
  std::array<without_use, 11> const all{{
      {"kubernetes-server", api, no_api},
      {"kubernetes-token-file", api, no_api},
      {"kubernetes-ca-file", api, no_api},
      {"kubernetes-addressing", api, no_api},
      {"kubernetes-domain", api || has_source<kubernetes_dns>(o), no_api},
      {"discover-secret-file", group, no_group},
      {"discover-interface", group, no_group},
      {"discover-allow-user", epmds || !runs_alone(o), "without --discover local-epmd"},
      {"epmd-port", o.epmd, "with --no-epmd"},
      {"companion-port", !o.epmd, "without --no-epmd"},
      {"metrics-token-file", !o.metrics.empty(), "without --metrics"},
  }};
  for (auto const& one : all)
    if (auto const option = std::string(one.option); s.written.contains(option) && !one.used)
      out.push_back(fmt::format("{} has no effect {}", written(s, option), one.why_not));
}

// A section whose service nobody starts.
void find_resting(settings const& s, runtime_options const& o, std::vector<std::string>& out) {
  if (!runs_alone(o)) return;
  auto copy = s;
  for (auto const& in : sections_of(copy)) {
    bool const rests =
        (in.name == "membership" && !o.start_membership) || (in.name == "election" && !o.start_election);
    for (auto const& one : in.all)
      if (auto const name = option_name(in, one); rests && one.key != "start" && s.written.contains(name)) {
        out.push_back(fmt::format("{} has no effect without --{}", written(s, name), in.name));
        break; // one line a section
      }
  }
}

void find_blind_sources(settings const& s, runtime_options const& o, std::vector<std::string>& out) {
  auto const& d = o.discovery->core;
  auto const allowed = [&](std::string const& node) {
    return d.allow.empty() || node == o.name ||
           std::any_of(d.allow.begin(), d.allow.end(),
                       [&](auto const& pattern) { return discovery::matches(pattern, node); });
  };
  for (auto const& source : d.sources) {
    if (auto const* const list = std::get_if<discovery::node_list>(&source)) {
      auto const refused = std::find_if_not(list->nodes.begin(), list->nodes.end(), allowed);
      if (refused != list->nodes.end())
        out.push_back(fmt::format("{} excludes the listed node {}, so it is never connected",
                                  written(s, "discover-allow"), *refused));
      if (std::all_of(list->nodes.begin(), list->nodes.end(), [&](auto const& n) { return n == o.name; }))
        out.push_back(
            fmt::format("{}: {} lists no node but this one", written(s, "discover"), describe(source)));
    }
    bool const by_epmd = std::holds_alternative<discovery::epmd_hosts>(source) ||
                         std::holds_alternative<discovery::hosts_file>(source);
    if (by_epmd && !o.epmd)
      out.push_back(fmt::format("{}: {} needs epmd, but {} disables it", written(s, "discover"),
                                describe(source), written(s, "no-epmd")));
  }
  if (!d.sources.empty() && d.who == discovery::side::app && runs_alone(o))
    out.push_back(fmt::format("{} connects the application's VM, but no --app-node is given",
                              written(s, "discover-side")));
}

void find_idle_voters(settings const& s, runtime_options const& o, std::vector<std::string>& out) {
  auto const& e = o.election.core;
  if (!e.voters.empty() && !has(e.voters, o.name) && !e.observer)
    out.push_back(
        fmt::format("{} does not include this node, {}, so it never votes", written(s, "voters"), o.name));
  bool const several = e.voters.size() > 1 || e.bootstrap_expect > 1 || e.cluster_size > 1;
  if (several && o.discovery->core.sources.empty() && runs_alone(o))
    out.push_back(fmt::format("{} does not connect nodes, and no --discover is given: no leader is elected "
                              "until others connect to this node",
                              written(s, e.cluster_size > 1 ? "cluster-size"
                                         : e.voters.empty() ? "bootstrap-expect"
                                                            : "voters")));
}

// Where the name itself leads is looked at when the node runs (runtime::parts::look_at_own_host).
void find_unreachable(settings const& s, runtime_options const& o, std::vector<std::string>& out) {
  if (o.start_membership && is_loopback(o.membership.address) && !is_loopback(base::host_of(o.name)))
    out.push_back(fmt::format("{} is a loopback address, so other hosts cannot reach this node there",
                              written(s, "membership-address")));
  auto const address = base::read_address(o.membership.address);
  if (o.start_membership && address &&
      !io::is_of_this_machine(io::asio::ip::make_address(o.membership.address)))
    out.push_back(fmt::format("{} is {}, which is not an address of this machine; other nodes reach this one "
                              "only if its datagrams are forwarded",
                              written(s, "membership-address"), o.membership.address));
}

} // namespace

std::optional<std::string> find_contradiction(settings const& s, runtime_options const& o) {
  auto const& e = o.election.core;
  if (has(o.app_nodes, o.name))
    return fmt::format("{}: {} is this node; give the name of the application's VM", written(s, "app-node"),
                       o.name);
  if (e.observer && has(e.voters, o.name))
    return fmt::format("{} includes this node, but {} forbids it to vote; remove one of the two",
                       written(s, "voters"), written(s, "election-observer"));
  bool const is_companion = !o.app_nodes.empty() || o.lifeline_stdin;
  if (o.hidden && !is_companion && (o.start_election || o.start_membership))
    return fmt::format("{} cannot be combined with {}: a hidden node takes part in membership and elections "
                       "only as a companion; remove one of the two",
                       written(s, "hidden"),
                       written(s, o.start_membership ? "membership"
                                  : e.voters.empty() ? "election"
                                                     : "voters"));
  return std::nullopt;
}

std::vector<std::string> find_futile(settings const& s, runtime_options const& o) {
  std::vector<std::string> out;
  find_unused(s, o, out);
  find_resting(s, o, out);
  find_blind_sources(s, o, out);
  find_idle_voters(s, o, out);
  find_unreachable(s, o, out);
  return out;
}

} // namespace remora::cli
