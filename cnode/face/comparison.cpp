#include "face/comparison.hpp"

#include "face/reading.hpp"
#include "face/reasons.hpp"
#include "face/sheet.hpp"
#include "face/verdict.hpp"
#include "hosts/peer_versions.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <map>
#include <set>

namespace remora::face {

namespace {

constexpr std::int64_t clock_slack_ms = 3'000; // the nodes are not asked at one moment
constexpr std::size_t compared_max = 1'000;    // a node may claim to see any number of them

// What most have is what they should have; the others are named.
void compare_values(std::vector<etf::view> const& views, std::string const& about, std::string const& todo,
                    std::function<std::string(etf::view)> const& read, std::vector<difference>& out) {
  std::map<std::string, std::vector<std::string>> by_value;
  for (auto const v : views)
    if (auto value = read(v); !value.empty()) by_value[value].push_back(text_of(v, "node"));
  if (by_value.size() < 2) return;
  auto const most = std::max_element(by_value.begin(), by_value.end(), [](auto const& a, auto const& b) {
    return a.second.size() < b.second.size();
  });
  auto text = fmt::format("{} on {}", most->first, name_a_few(most->second));
  for (auto const& [value, nodes] : by_value)
    if (value != most->first) text += fmt::format("; {} on {}", value, name_a_few(nodes));
  out.push_back({about, text, todo});
}

void compare_versions(std::vector<etf::view> const& views, std::vector<difference>& out) {
  auto const version_of = [](etf::view v) {
    return text_of(v, "kind") == "remora" ? text_of(v, "version") : std::string();
  };
  auto const is_old = [&](etf::view v) { return hosts::is_too_old(version_of(v)); };
  bool const has_old = std::ranges::any_of(views, is_old);
  auto const todo = has_old ? fmt::format("a release before 0.8.0 is too old; {}", hosts::upgrade_step)
                            : "some nodes run an older release; adjacent releases are compatible";
  compare_values(views, "version", todo, version_of, out);
  if (!out.empty() && out.back().about == "version") out.back().is_fault = has_old;
}

void compare_clocks(std::vector<etf::view> const& views, std::vector<difference>& out) {
  if (views.empty()) return;
  auto const ours = number_of(views.front(), "time_unix_ms");
  for (auto const v : views) {
    auto const theirs = number_of(v, "time_unix_ms");
    if (theirs == 0 || ours == 0 || std::abs(theirs - ours) < clock_slack_ms) continue;
    out.push_back({"clock",
                   fmt::format("the clock of {} is {} {}", text_of(v, "node"),
                               show_time(std::abs(theirs - ours)), theirs > ours ? "ahead" : "behind"),
                   "synchronise all hosts with NTP; certificates and logs depend on the clock"});
  }
}

// A node that was not asked is no difference. One that answers some nodes and not others does not hang.
void compare_answers(std::vector<etf::view> const& views, std::vector<difference>& out) {
  std::map<std::string, std::vector<std::string>> unanswered_callers;
  std::set<std::string> running;
  for (auto const v : views) {
    if (is_true(v, "answered")) running.insert(text_of(v, "node"));
    if (part_of(v, "unanswered_by").empty()) continue;
    auto const silent = texts_of(v, "unanswered_by");
    for (auto const& peer : texts_of(v, "sees")) {
      if (std::ranges::find(silent, peer) == silent.end())
        running.insert(peer);
      else
        unanswered_callers[peer].push_back(text_of(v, "node"));
    }
  }
  for (auto const v : views) {
    auto const node = text_of(v, "node");
    auto const callers = name_a_few(unanswered_callers[node]);
    if (running.contains(node) && !callers.empty())
      out.push_back({"links", fmt::format("{} did not answer {} in time", node, callers),
                     "it answers other nodes, so their connection is full or its packets are dropped; check "
                     "the network between them"});
    else if (!is_true(v, "answered"))
      out.push_back({"links",
                     fmt::format("{} did not answer in time{}", node,
                                 callers.empty() ? "" : ", when called by " + callers),
                     "it is hung, or connected only to other nodes; run `remora status` with its name"});
  }
}

// It describes what a node does not see, by that node's settings.
difference describe_missed(std::vector<etf::view> const& views, std::string const& node,
                           std::vector<std::string> const& missed) {
  auto const own = std::ranges::find_if(views, [&](etf::view v) { return text_of(v, "node") == node; });
  auto const settings = own != views.end() ? part_of(*own, "settings") : etf::view();
  auto text = fmt::format("{} does not see {}", node, name_a_few(missed));
  if (is_true(settings, "only_dials")) return {"links", std::move(text), std::string(only_dials_todo)};
  return {"links", std::move(text),
          "discovery connects the nodes that it lists; run `remora status` on that node to see "
          "why one is missing"};
}

// Without connect_all nothing connects all nodes, and each one reports the listed nodes that it lacks.
bool needs_all_links(std::vector<etf::view> const& views) {
  return views.empty() || text_in(part_of(part_of(views.front(), "settings"), "connect_all")) != "false";
}

} // namespace

matrix who_sees_whom(etf::view views) {
  auto const all = items_in(views);
  std::map<std::string, std::optional<std::set<std::string>>> seen; // none: it did not answer
  std::set<std::string> hidden;                                     // nobody lists these
  for (auto const v : all) {
    auto const node = text_of(v, "node");
    auto const sees = texts_of(v, "sees");
    if (is_true(v, "answered"))
      seen[node] = std::set<std::string>(sees.begin(), sees.end());
    else
      seen.try_emplace(node);
    if (is_true(v, "hidden")) hidden.insert(node);
    for (auto const& other : texts_of(v, "sees_hidden")) // One that hangs cannot say so itself.
      if (hidden.size() < compared_max) hidden.insert(other);
    for (auto const& other : sees)
      if (seen.size() < compared_max) seen.try_emplace(other);
  }
  matrix out;
  for (auto const& [node, sees] : seen) out.names.push_back(node);
  for (auto const& [node, sees] : seen) {
    auto& row = out.rows.emplace_back();
    for (auto const& other : out.names)
      row.push_back(other == node            ? sight::itself
                    : !sees                  ? sight::silent
                    : sees->contains(other)  ? sight::sees
                    : hidden.contains(other) ? sight::silent
                                             : sight::misses);
  }
  return out;
}

std::vector<difference> compare(etf::view views) {
  auto const all = items_in(views);
  std::vector<difference> out;
  auto const m = who_sees_whom(views);
  for (std::size_t i = 0; i < m.names.size(); ++i) {
    std::vector<std::string> missed;
    for (std::size_t j = 0; j < m.names.size(); ++j)
      if (m.rows[i][j] == sight::misses) missed.push_back(m.names[j]);
    if (missed.empty()) continue;
    auto& found = out.emplace_back(describe_missed(all, m.names[i], missed));
    if (!needs_all_links(all)) found = {"links", found.text, "connect_all is false, so it need not", false};
  }
  compare_answers(all, out);
  auto const setting = [](std::string key) {
    return [key = std::move(key)](etf::view v) { return text_in(part_of(part_of(v, "settings"), key)); };
  };
  compare_versions(all, out);
  compare_values(all, "net_ticktime",
                 "set the same value on all nodes and VMs: -kernel net_ticktime, --net-ticktime",
                 setting("net_ticktime"), out);
  compare_values(
      all, "prevent_overlapping_partitions",
      "set the same value on all nodes and VMs; otherwise some stay connected when others disconnect",
      setting("prevent_overlapping_partitions"), out);
  compare_values(
      all, "cluster_size",
      "warning: give all nodes the same value, unless a deploy is changing it; a node with a smaller one "
      "forms a cluster with fewer nodes",
      setting("cluster_size"), out);
  if (!out.empty() && out.back().about == "cluster_size") out.back().is_fault = false;
  compare_values(
      all, "leader", "the cluster is partitioned, or an election is in progress",
      [](etf::view v) { return text_of(v, "leader"); }, out);
  compare_clocks(all, out);
  return out;
}

std::vector<difference> reported_problems(etf::view views) {
  std::map<std::pair<std::string, std::string>, std::vector<std::string>> reporters;
  for (auto const v : items_in(views))
    for (auto const p : items_of(v, "problems"))
      reporters[{text_of(p, "text"), text_of(p, "todo")}].push_back(text_of(v, "node"));
  std::vector<difference> out;
  out.reserve(reporters.size());
  for (auto const& [problem, nodes] : reporters)
    out.push_back({name_a_few(nodes), problem.first, problem.second});
  return out;
}

} // namespace remora::face
