#include "face/screen.hpp"

#include "face/comparison.hpp"
#include "face/diagnosis.hpp"
#include "face/entity_screen.hpp"
#include "face/reading.hpp"
#include "face/reasons.hpp"
#include "face/services.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <span>
#include <utility>

namespace remora::face {

namespace {

constexpr std::size_t members_shown_max = 20;
constexpr std::size_t singletons_shown_max = 20;
constexpr std::size_t limits_shown_max = 5;
constexpr std::size_t absent_shown_max = 5;
constexpr double limit_near = 0.8;

cell right(std::string text, paint as = paint::plain) { return {std::move(text), as, true}; }

// The owner's commands, such as this one, are gone in a moment.
bool is_visitor(etf::view peer) { return is_true(peer, "command"); }

bool is_warning(etf::view problem) { return is_true(problem, "is_warning"); }

// It is empty unless the node is among the report's absences.
std::string cause_of(etf::view r, std::string const& node) {
  for (auto const one : items_of(r, "absences"))
    if (text_of(one, "node") == node) return text_of(one, "cause");
  return {};
}

paint paint_of_absent(std::string_view cause) {
  if (cause == "stopped") return paint::dim;
  return cause == "crashed" ? paint::warning : paint::bad;
}

void put_absences(etf::view r, sheet& to) {
  auto const all = items_of(r, "absences");
  if (all.empty()) return;
  to.title(fmt::format("Absent nodes: {}", all.size()));
  for (auto const one : std::span(all).first(std::min(all.size(), members_shown_max)))
    to.row({{"  " + text_of(one, "text"), paint_of_absent(text_of(one, "cause"))},
            right(show_time(number_of(one, "for_ms")))});
  if (all.size() > members_shown_max) to.line("  `--json` lists more", paint::dim);
}

void put_problems(etf::view r, sheet& to) {
  auto const problems = items_of(r, "problems");
  if (problems.empty()) return;
  to.title("Problems");
  for (auto const p : problems) {
    to.line("  " + text_of(p, "text"), is_warning(p) ? paint::warning : paint::bad);
    if (auto const todo = text_of(p, "todo"); !todo.empty()) to.line("    -> " + todo, paint::dim);
  }
  to.title("Node");
}

void put_verdict(etf::view r, sheet& to) {
  auto const why = texts_of(r, "not_ready");
  auto const problems = items_of(r, "problems");
  cell verdict{"ready", paint::good};
  if (!why.empty())
    verdict = {"not ready", paint::bad};
  else if (!std::ranges::all_of(problems, is_warning))
    verdict = {"ready, but not healthy", paint::bad};
  else if (!problems.empty())
    verdict = {"ready, with a warning", paint::warning};
  to.row({{text_of(r, "node"), paint::title}, verdict});
  put_problems(r, to);
}

void put_head(etf::view r, sheet& to) {
  auto const release = text_of(r, "otp_release");
  if (!release.empty()) {
    to.line(text_of(r, "node"), paint::title);
    put_problems(r, to);
    return to.line(fmt::format("  OTP {}, {} processes", release, number_of(r, "processes")));
  }
  put_verdict(r, to);
  auto const settings = part_of(r, "settings");
  to.line(fmt::format("  remora {}, up for {}, port {}, {} between nodes, {} processes, OS pid {}",
                      text_of(r, "version"), show_time(number_of(r, "uptime_ms")), number_of(r, "port"),
                      is_true(settings, "tls") ? "TLS" : "no TLS", number_of(r, "processes"),
                      number_of(r, "os_pid")));
  if (auto const vm = part_of(r, "vm"); !vm.empty())
    to.line(fmt::format("  companion of {}{}", text_of(vm, "node"),
                        is_true(vm, "silent") ? ", which does not answer" : ""),
            is_true(vm, "silent") ? paint::bad : paint::plain);
  if (auto const tls = part_of(r, "tls"); !tls.empty())
    to.line("  " + describe_certificate(tls), number_of(tls, "days_left") < 14 ? paint::bad : paint::plain);
}

// Of a counter: since the connection is there, or in each second since `before`.
struct flow {
  etf::view now, before;
  double seconds = 0;
  std::string show(std::string_view key) const {
    auto const value = number_of(now, key);
    if (before.empty() || seconds <= 0) return show_bytes(value);
    return show_bytes(static_cast<std::int64_t>(
               static_cast<double>(std::max<std::int64_t>(value - number_of(before, key), 0)) / seconds)) +
           "/s";
  }
};

void put_peers(etf::view r, etf::view before, sheet& to) {
  auto peers = items_of(r, "peers");
  std::erase_if(peers, is_visitor);
  to.title(fmt::format("Peers: {}", peers.size()));
  if (peers.empty()) return to.line("  none has connected or been discovered", paint::dim);
  to.row({{"  node", paint::dim},
          {"state", paint::dim},
          right("since", paint::dim),
          right("rtt", paint::dim),
          right("received", paint::dim),
          right("sent", paint::dim),
          {"waits", paint::dim, true, true},
          right("messages", paint::dim),
          {"release", paint::dim}});
  auto const earlier = items_of(before, "peers");
  double const seconds =
      static_cast<double>(number_of(r, "time_unix_ms") - number_of(before, "time_unix_ms")) / 1'000;
  for (auto const p : peers) {
    auto const name = text_of(p, "node");
    auto const state = text_of(p, "state");
    if (state != "up") {
      to.row({{"  " + name}, {state, paint_of_absent(cause_of(r, name))}});
      continue;
    }
    auto const was =
        std::find_if(earlier.begin(), earlier.end(), [&](etf::view e) { return text_of(e, "node") == name; });
    flow const f{p, was == earlier.end() ? etf::view() : *was, seconds};
    bool const busy = is_true(p, "busy");
    to.row({{"  " + name},
            {busy                   ? "reads slowly"
             : is_true(p, "hidden") ? "up, hidden"
                                    : "up",
             busy ? paint::bad : paint::good},
            right(show_time(number_of(p, "up_ms"))),
            right(fmt::format("{:.1f} ms", static_cast<double>(number_of(p, "rtt_us")) / 1'000)),
            right(f.show("bytes_in")),
            right(f.show("bytes_out")),
            right(show_bytes(number_of(p, "waiting_bytes"))),
            right(std::to_string(number_of(p, "messages_in") + number_of(p, "messages_out"))),
            {text_of(p, "otp")}});
  }
}

bool is_down(etf::view link) { return !link.empty() && !link.is_atom("undefined") && !is_true(link, "up"); }

void put_link(etf::view r, std::string const& node, std::string_view whose, etf::view link, sheet& to) {
  if (!is_down(link)) return;
  auto const word = text_of(link, "reason");
  auto const failures = number_of(link, "failures");
  to.row({{"  " + node},
          {fmt::format("not connected{}: {}", whose, word.empty() ? "not tried yet" : word),
           paint_of_absent(cause_of(r, node))},
          {failures == 0 ? "" : fmt::format("{} attempts", failures)},
          {is_true(link, "dialling") ? "retrying now"
                                     : fmt::format("retry in {}", show_time(number_of(link, "next_ms")))}});
  if (auto const* const known = find_reason(word); known != nullptr && cause_of(r, node) != "stopped")
    to.line(fmt::format("    {}{}{}", known->means, known->todo.empty() ? "" : ": ", known->todo),
            paint::dim);
}

void put_discovery(etf::view r, etf::view d, sheet& to) {
  to.title("Discovery: " + text_of(d, "state"));
  for (auto const s : items_of(d, "sources")) {
    auto const trouble = part_of(s, "trouble").tuple<2>();
    to.row({{"  " + text_of(s, "source")},
            trouble ? cell{text_in((*trouble)[0]) + ": " + text_in((*trouble)[1]), paint::bad}
            : is_true(s, "answered") ? cell{fmt::format("{} nodes", number_of(s, "nodes"))}
                                     : cell{"no answer yet", paint::dim}});
  }
  auto nodes = items_of(d, "nodes");
  std::erase_if(nodes,
                [](etf::view n) { return !is_down(part_of(n, "companion")) && !is_down(part_of(n, "app")); });
  for (auto const n : std::span(nodes).first(std::min(nodes.size(), absent_shown_max))) {
    put_link(r, text_of(n, "node"), "", part_of(n, "companion"), to);
    put_link(r, text_of(n, "node"), " with the VM", part_of(n, "app"), to);
  }
  if (nodes.size() > absent_shown_max) to.line("  more are not connected; `--json` lists them", paint::dim);
}

void put_names(etf::view r, sheet& to) {
  to.title("Names and groups");
  if (auto const n = part_of(r, "names"); !n.empty())
    to.line(fmt::format("  {} global names, shared with {} nodes; {} conflicts after partitions",
                        number_of(n, "registered"), number_of(n, "shared_with"), number_of(n, "clashes")));
  for (auto const s : items_of(r, "scopes"))
    to.row({{"  scope " + text_of(s, "scope")},
            right(fmt::format("{} groups", number_of(s, "groups"))),
            right(fmt::format("{} joined here", number_of(s, "joined_here"))),
            right(fmt::format("{} other nodes", number_of(s, "nodes")))});
  for (auto const s : items_of(r, "native_scopes")) {
    auto const diverged = number_of(s, "diverged");
    to.row({{"  native scope " + text_of(s, "scope")},
            right(fmt::format("{} entries", number_of(s, "entries"))),
            right(fmt::format("{} local", number_of(s, "own"))),
            diverged > 0 ? cell{fmt::format("{} checksum mismatches", diverged), paint::bad}
                         : right(fmt::format("{} other nodes", number_of(s, "companions")))});
  }
}

void put_members(etf::view r, etf::view m, sheet& to) {
  auto const departed = number_of(m, "departed");
  to.title(fmt::format("Members: {} alive, {} suspect, {} dead, {} left", number_of(m, "alive"),
                       number_of(m, "suspect"), number_of(m, "dead") - departed,
                       number_of(m, "left") + departed));
  if (number_of(m, "multiplier") > 1)
    to.line("  probe replies arrive late: this host is short of CPU time, or datagrams are lost", paint::bad);
  auto all = items_of(m, "members");
  std::stable_partition(all.begin(), all.end(),
                        [](etf::view one) { return text_of(one, "status") != "alive"; });
  auto const is_departed = [](etf::view one) {
    return text_of(one, "status") != "alive" && part_of(one, "counts").is_atom("false");
  };
  std::stable_partition(all.begin(), all.end(), std::not_fn(is_departed));
  auto const shown = std::min(all.size(), members_shown_max);
  for (std::size_t i = 0; i < shown; ++i) {
    auto const status = text_of(all[i], "status");
    auto const companion = text_of(all[i], "companion");
    auto const cause = cause_of(r, text_of(all[i], "node"));
    cell state{status, status == "alive" ? paint::good : is_departed(all[i]) ? paint::dim : paint::bad};
    if (!cause.empty() && cause != "unreachable")
      state = {cause, paint_of_absent(cause)};
    else if (is_true(all[i], "has_departed"))
      state = {"left", paint::dim};
    to.row({{"  " + text_of(all[i], "node")},
            state,
            right(show_time(number_of(all[i], "for_ms"))),
            {companion == "none" ? text_of(all[i], "kind") : "companion " + companion}});
  }
  if (shown < all.size())
    to.line(fmt::format("  {} more; `remora members` lists them", all.size() - shown), paint::dim);
}

void put_election(etf::view e, sheet& to) {
  auto const leader = text_of(e, "leader");
  to.title("Election");
  if (auto const arbiter = text_of(e, "arbiter"); !arbiter.empty()) to.line("  arbiter: " + arbiter);
  if (auto const holder = text_of(e, "lease_holder"); !holder.empty())
    return to.line(fmt::format("  this node is a standby; {} holds the Lease", holder), paint::good);
  to.line(leader == "none" ? fmt::format("  no leader in term {}", number_of(e, "term"))
                           : fmt::format("  {} leads in term {} with token {}", leader, number_of(e, "term"),
                                         number_of(e, "token")),
          leader == "none" ? paint::bad : paint::good);
  auto const voters = texts_of(e, "voters");
  auto role = "  this node is " + text_of(e, "role");
  if (text_of(e, "has_voters") == "true")
    role += fmt::format("; {} voter{}: {}", voters.size(), voters.size() == 1 ? "" : "s",
                        fmt::join(voters, ", "));
  to.line(role);
  if (auto const lease = number_of(e, "lease_ms"); lease > 0)
    to.line(fmt::format("  its lease is valid for {}", show_time(lease)));
  if (auto const why = text_of(e, "abstains"); why != "none")
    to.line("  it does not vote: " + why, paint::bad);
}

void put_singletons(etf::view r, sheet& to) {
  auto all = items_of(r, "singletons");
  if (all.empty()) return;
  to.title("Singletons");
  auto const runs_nowhere = [](etf::view one) { return part_of(one, "node").is_atom("none"); };
  std::stable_partition(all.begin(), all.end(), runs_nowhere);
  auto const shown = std::min(all.size(), singletons_shown_max);
  for (auto const one : std::span(all).first(shown))
    to.row({{"  " + text_of(one, "name")},
            runs_nowhere(one) ? cell{"runs nowhere, as far as this node knows", paint::bad}
                              : cell{"runs on " + text_of(one, "node")}});
  if (shown < all.size())
    to.line(fmt::format("  {} more; `--json` lists them", all.size() - shown), paint::dim);
}

void put_limits(etf::view r, sheet& to) {
  std::vector<std::pair<double, etf::view>> all;
  for (auto const l : items_of(r, "limits"))
    if (auto const max = number_of(l, "max"); max > 0 && number_of(l, "used") > 0)
      all.emplace_back(static_cast<double>(number_of(l, "used")) / static_cast<double>(max), l);
  std::sort(all.begin(), all.end(), [](auto const& a, auto const& b) { return a.first > b.first; });
  to.title("Limits, fullest first");
  for (std::size_t i = 0; i < std::min(all.size(), limits_shown_max); ++i)
    to.row({{"  " + text_of(all[i].second, "limit")},
            right(fmt::format("{:.1f} %", all[i].first * 100),
                  all[i].first > limit_near ? paint::bad : paint::plain),
            right(std::to_string(number_of(all[i].second, "used"))),
            {fmt::format("of {}", number_of(all[i].second, "max"))}});
}

void put_warnings(etf::view r, sheet& to) {
  auto const all = items_of(r, "warnings");
  to.title(all.empty() ? "Warnings: none" : "Last warnings and errors");
  for (auto const w : all)
    to.row({right("  " + show_time(number_of(r, "time_unix_ms") - number_of(w, "time_unix_ms")) + " ago",
                  paint::dim),
            {text_of(w, "text"), text_of(w, "level") == "error" ? paint::bad : paint::plain}});
}

void put_cluster_verdict(etf::view views, sheet& to) {
  auto all = reported_problems(views);
  for (auto& d : compare(views)) all.push_back(std::move(d));
  for (bool const faults : {true, false}) {
    auto const is_shown = [&](difference const& d) { return d.is_fault == faults; };
    if (std::ranges::any_of(all, is_shown)) to.title(faults ? "Problems" : "Releases");
    for (auto const& d : all) {
      if (!is_shown(d)) continue;
      to.line(fmt::format("  {}: {}", d.about, d.text), faults ? paint::bad : paint::plain);
      if (!d.todo.empty()) to.line("    -> " + d.todo, paint::dim);
    }
  }
}

} // namespace

std::string describe_shards(etf::view kind) {
  return fmt::format("{} shards, {} without an owner, {} moves", number_of(kind, "shards"),
                     number_of(kind, "unowned"), number_of(kind, "moves"));
}

sheet show_report(etf::view report, etf::view before) {
  sheet out;
  put_head(report, out);
  put_services(report, out);
  if (!text_of(report, "otp_release").empty()) {
    auto const nodes = texts_of(report, "visible");
    out.title(fmt::format("Peers: {}", nodes.size()));
    for (auto const& n : nodes) out.line("  " + n);
    return out;
  }
  put_absences(report, out);
  put_peers(report, before, out);
  if (auto const d = part_of(report, "discovery"); !d.empty()) put_discovery(report, d, out);
  put_names(report, out);
  if (auto const m = part_of(report, "membership"); !m.empty()) put_members(report, m, out);
  if (auto const e = part_of(report, "election"); !e.empty()) put_election(e, out);
  put_singletons(report, out);
  for (auto const kind : items_of(report, "entities")) put_shards(kind, out);
  put_limits(report, out);
  put_warnings(report, out);
  return out;
}

sheet show_views(etf::view views) {
  sheet out;
  put_cluster_verdict(views, out);
  auto const m = who_sees_whom(views);
  out.title("Who sees whom: rows see columns");
  std::vector<cell> head{{""}, {""}};
  for (std::size_t i = 0; i < m.names.size(); ++i) head.push_back(right(std::to_string(i + 1), paint::dim));
  out.row(std::move(head));
  for (std::size_t i = 0; i < m.names.size(); ++i) {
    std::vector<cell> row{right(std::to_string(i + 1), paint::dim), {m.names[i]}};
    for (auto const s : m.rows[i])
      row.push_back(s == sight::itself   ? right("\\", paint::dim)
                    : s == sight::sees   ? right("+", paint::good)
                    : s == sight::misses ? right("-", paint::bad)
                                         : right("?", paint::dim));
    out.row(std::move(row));
  }
  out.title("Nodes");
  for (auto const v : items_in(views)) {
    auto const leader = text_of(v, "leader");
    bool const there = is_true(v, "answered");
    out.row({{"  " + text_of(v, "node")},
             {there ? text_of(v, "version") : "no answer", there ? paint::plain : paint::bad},
             right(there ? fmt::format("{} peers", items_of(v, "sees").size()) : ""),
             right(part_of(v, "names").empty() ? "" : fmt::format("{} names", number_of(v, "names"))),
             {leader.empty() || leader == "none" ? "" : "leader " + leader}});
  }
  if (compare(views).empty() && reported_problems(views).empty()) out.title("They agree");
  return out;
}

} // namespace remora::face
