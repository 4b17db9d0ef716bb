#include "face/diagnosis.hpp"

#include "face/comparison.hpp"
#include "face/reading.hpp"
#include "face/reasons.hpp"
#include "face/record.hpp"
#include "face/screen.hpp"
#include "face/verdict.hpp"
#include "hosts/absences.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <string_view>

namespace remora::face {

namespace {

constexpr std::int64_t days_left_min = 14;
constexpr std::size_t visible_peers_large = 31; // That is 16 VMs with their companions.
constexpr double probes_lost_max = 0.5;         // of all: datagrams do not come through
constexpr std::int64_t probes_judged = 5;       // fewer say nothing

std::string_view name_of(health h) {
  switch (h) {
  case health::well: return "fine";
  case health::warning: return "warning";
  case health::ill: return "wrong";
  case health::unknown: return "unknown";
  }
  return "unknown";
}

paint paint_of(health h) {
  switch (h) {
  case health::well: return paint::good;
  case health::warning: return paint::warning;
  case health::ill: return paint::bad;
  case health::unknown: break;
  }
  return paint::dim;
}

// What nodes should have alike, by what compare() calls it.
struct alike {
  std::string_view about;
  std::string_view check;
  std::string_view fine; // Empty for a setting that not every cluster has.
};
constexpr std::array<alike, 7> all_alike{{
    {"links", "links", "all nodes see each other"},
    {"clock", "clocks", "they agree"},
    {"version", "versions", "the same on all remora nodes"},
    {"net_ticktime", "net_ticktime", "the same on all nodes"},
    {"prevent_overlapping_partitions", "partitions",
     "prevent_overlapping_partitions is the same on all nodes"},
    {"cluster_size", "cluster_size", ""},
    {"leader", "leader", "all nodes agree"},
}};

void examine_views(etf::view views, std::vector<finding>& out) {
  auto const differ = compare(views);
  for (auto const& a : all_alike) {
    bool found = false;
    for (auto const& d : differ) {
      if (d.about != a.about) continue;
      found = true;
      if (d.is_fault)
        out.push_back({std::string(a.check), health::ill, d.text, d.todo});
      else
        out.push_back({std::string(a.check), health::well, fmt::format("{}: {}", d.text, d.todo)});
    }
    bool const has_problem = std::ranges::any_of(out, [&](finding const& f) { return f.check == a.check; });
    if (!found && !has_problem && !a.fine.empty())
      out.push_back({std::string(a.check), health::well, std::string(a.fine)});
  }
}

void examine_problems(etf::view report, etf::view views, std::vector<finding>& out) {
  for (auto const p : items_of(report, "problems")) {
    auto const kind = text_of(p, "kind");
    auto const check = is_true(p, "blocks_readiness") ? "ready" : kind == "link" ? "links" : kind;
    out.push_back({check, is_true(p, "is_warning") ? health::warning : health::ill, text_of(p, "text"),
                   text_of(p, "todo")});
  }
  std::vector<std::string> stopped;
  for (auto const one : items_of(report, "absences"))
    if (text_of(one, "cause") == "stopped" && !is_true(one, "follows_vm"))
      stopped.push_back(text_of(one, "node"));
  if (!stopped.empty())
    out.push_back(
        {"stops", health::well, hosts::describe_condition(name_a_few(stopped), swim::condition::stopped)});
  auto const is_told = [&](auto const& is) { return std::ranges::any_of(out, is); };
  // The node's own view is a moment newer than its report, so the counts in it may differ.
  for (auto const& p : reported_problems(views))
    if (p.about != text_of(report, "node") && !is_told([&](finding const& f) { return f.text == p.text; }))
      out.push_back({"other nodes", health::ill, fmt::format("{}: {}", p.about, p.text), p.todo});
  if (!is_told([](finding const& f) { return f.check == "limits"; }))
    out.push_back({"limits", health::well, "none is near its maximum"});
}

void examine_membership(etf::view m, etf::view settings, std::vector<finding>& out) {
  if (auto const refused = number_of(m, "datagrams_refused"); refused > 0)
    out.push_back({"membership key", health::ill,
                   fmt::format("{} datagrams were rejected, most likely because of a different key", refused),
                   is_true(settings, "tls")
                       ? "give all nodes the same --membership-key-file"
                       : "give all nodes the same cookie, or the same --membership-key-file"});
  else
    out.push_back({"membership key", health::well, "no datagram was rejected"});
  if (is_true(settings, "only_dials")) return; // It has no UDP port.
  auto const probes = number_of(m, "probes");
  auto const failed = number_of(m, "probes_failed");
  if (probes < probes_judged)
    out.push_back({"datagrams", health::unknown, "too few probes have been sent to tell"});
  else if (static_cast<double>(failed) > probes_lost_max * static_cast<double>(probes))
    out.push_back({"datagrams", health::ill,
                   fmt::format("{} of {} probes had no direct answer", failed, probes),
                   "allow UDP between the hosts, on the distribution port or --membership-port"});
  else
    out.push_back(
        {"datagrams", health::well, fmt::format("{} of {} probes were answered", probes - failed, probes)});
}

// It is advice and no fault: a large cluster with visible companions works, at four times the connections.
void examine_size(etf::view report, std::vector<finding>& out) {
  auto const peers = texts_of(report, "visible").size();
  if (peers < visible_peers_large || is_true(report, "hidden") || part_of(report, "vm").empty()) return;
  out.push_back(
      {"size", health::well,
       fmt::format("this companion has {} visible peers; with the option `visibility => hidden` a cluster of "
                   "this size needs half the connections, and recovers sooner from the loss of a node",
                   peers)});
}

// It is advice and no fault, because the cluster works.
void examine_voters(etf::view election, std::vector<finding>& out) {
  auto const hosts = texts_of(election, "critical_hosts");
  if (hosts.empty()) return;
  out.push_back(
      {"voters", health::well,
       fmt::format("the loss of {} {} would leave the cluster without a leader, because it has {}; run "
                   "three nodes on three hosts, or use postgres_lease or kubernetes_lease",
                   hosts.size() == 1 ? "the host" : "any of the hosts", name_a_few(hosts),
                   texts_of(election, "voters").size() == 1 ? "the only voter"
                                                            : "votes that the majority needs")});
}

// It is advice and no fault, because a VM that runs alone or dials its peers works.
void examine_address_family(etf::view vm, std::vector<finding>& out) {
  if (!is_true(vm, "lacks_ipv6")) return;
  out.push_back(
      {"IPv6", health::well,
       fmt::format("no node can connect to {}: its name is an IPv6 address, but it uses IPv4; if it is to "
                   "have peers, start it with -proto_dist inet6_tcp or inet6_tls",
                   text_of(vm, "node"))});
}

// A shard has no owner for a moment in each move. The node reports a problem if that lasts.
void examine_entities(etf::view kind, std::vector<finding>& out) {
  std::vector<std::string> hosts;
  for (auto const host : items_of(kind, "hosts"))
    hosts.push_back(fmt::format("{} has {} with {} entities", text_of(host, "node"),
                                number_of(host, "shards"), number_of(host, "entities")));
  out.push_back({"shards", number_of(kind, "unowned") > 0 ? health::unknown : health::well,
                 fmt::format("{}: {}; {}", text_of(kind, "name"), describe_shards(kind),
                             hosts.empty() ? "there is no host" : name_a_few(hosts))});
}

// One that is verified and has expired is among the node's problems.
void examine_certificate(etf::view tls, std::vector<finding>& out) {
  if (is_true(tls, "unverified"))
    return out.push_back(
        {"certificate", health::well, fmt::format("{}; {}", describe_certificate(tls), unverified_note)});
  if (tls.empty() || is_true(tls, "expired")) return;
  bool const is_due = number_of(tls, "days_left") < days_left_min;
  out.push_back({"certificate", is_due ? health::ill : health::well, describe_certificate(tls),
                 is_due ? "replace it there with a new one; the node reloads it automatically" : ""});
}

} // namespace

std::string describe_certificate(etf::view tls) {
  auto const name = text_of(tls, "certificate");
  auto until = text_of(tls, "certificate_until");
  // An older node does not report it.
  if (auto const source = text_of(tls, "certificate_source"); !source.empty())
    until += fmt::format(" (in {})", source);
  if (is_true(tls, "expired")) return fmt::format("its {} expired at {}", name, until);
  return fmt::format("its {} expires in {} days, at {}", name, number_of(tls, "days_left"), until);
}

std::vector<finding> examine(etf::view report, etf::view views) {
  std::vector<finding> out;
  examine_problems(report, views, out);
  // What a node has found out about its own name: others are led elsewhere.
  for (auto const w : items_of(report, "warnings"))
    if (auto const event = text_of(w, "event"); event == "own_host" || event == "name_in_use")
      out.push_back({"its name", health::ill, text_of(w, "text")});
    else if (event == "port_range") // It is no fault where all ports are open.
      out.push_back({"port range", health::well, text_of(w, "text")});
  if (auto const m = part_of(report, "membership"); !m.empty())
    examine_membership(m, part_of(report, "settings"), out);
  examine_views(views, out);
  examine_voters(part_of(report, "election"), out);
  for (auto const kind : items_of(report, "entities")) examine_entities(kind, out);
  examine_size(report, out);
  examine_address_family(part_of(report, "vm"), out);
  examine_certificate(part_of(report, "tls"), out);
  return out;
}

sheet show_findings(std::vector<finding> const& all) {
  sheet out;
  for (auto const& f : all) {
    out.row({{std::string(name_of(f.is)), paint_of(f.is)}, {f.check}, {f.text}});
    if ((f.is == health::ill || f.is == health::warning) && !f.todo.empty())
      out.row({{""}, {""}, {"-> " + f.todo}});
  }
  return out;
}

etf::term findings_term(std::vector<finding> const& all) {
  std::vector<etf::term> out;
  out.reserve(all.size());
  for (auto const& f : all)
    out.push_back(record()
                      .add("check", f.check)
                      .add("is", etf::am(name_of(f.is)))
                      .add("text", f.text)
                      .add("todo", f.todo)
                      .take());
  return etf::make(out);
}

} // namespace remora::face
