#include "raft/roll_call.hpp"

#include "base/epmd_times.hpp"
#include "base/node_name.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace remora::raft {

namespace {

// An answer has to last while the next round is in flight, but not through that round's timeout.
constexpr int periods_valid = 3;

} // namespace

void roll_call::set_nodes(std::map<std::string, contact> const& nodes) {
  std::erase_if(entries_, [&](auto const& e) { return !nodes.contains(e.first); });
  for (auto const& [node, how] : nodes) entries_[node].how = how;
}

std::vector<inquiry> roll_call::begin_rounds(base::duration period, base::time_point now) {
  period_ = period;
  std::vector<inquiry> out;
  for (auto& [node, e] : entries_) {
    if (in_flight_.size() >= inquiries_max) break;
    bool const is_due =
        !e.answered_at || now >= *e.answered_at + period || (e.is_provisional && now >= e.confirm_at);
    if (e.pending != 0 || !is_due) continue;
    // Nothing is known about a time in which no round ran.
    if (e.answered_at && now >= *e.answered_at + periods_valid * period) e = {.how = e.how};
    e.round_began = now;
    bool const is_companion = e.how == contact::takes_part || !base::vm_of_companion(node).empty();
    out.push_back(is_companion ? ask(node, e, step::companion, node)
                               : ask(node, e, step::default_companion, base::default_companion_of(node)));
  }
  return out;
}

inquiry roll_call::ask(std::string const& listed, entry& e, step at, std::string node) {
  e.pending = next_id();
  e.at = at;
  e.asked = std::move(node);
  in_flight_.emplace(e.pending, listed);
  return {.id = e.pending,
          .node = e.asked,
          .about = at == step::vm ? inquiry::topic::companion : inquiry::topic::cluster};
}

std::optional<inquiry> roll_call::answered(inquiry_answer const& a, base::time_point now) {
  auto const sent = in_flight_.extract(a.id);
  auto const found = sent ? entries_.find(sent.mapped()) : entries_.end();
  if (found == entries_.end() || found->second.pending != a.id) return std::nullopt;
  auto& [listed, e] = *found;
  // Without epmd a missing companion looks like a blocked one, so a VM that is connected is asked after any failure.
  bool const may_have_another = a.outcome == inquiry_outcome::not_running ||
                                (a.outcome == inquiry_outcome::failed && e.how == contact::connected);
  if (e.at == step::default_companion && may_have_another) return ask(listed, e, step::vm, listed);
  if (e.at == step::vm && a.outcome == inquiry_outcome::has_companion)
    return ask(listed, e, step::companion, a.text);
  end_round(e, judge(e, a), now);
  return std::nullopt;
}

// What else runs on the node's host decides what its absence or its refusal means.
inquiry_answer roll_call::judge(entry const& e, inquiry_answer a) const {
  std::erase_if(a.neighbours, [&](neighbour const& n) { return is_asked(n.node); });
  // Only a companion holds a cluster's state, and each one on that host answers for itself.
  if (a.outcome == inquiry_outcome::failed && e.at == step::vm && a.is_local_vm && a.neighbours.empty())
    return {.outcome = inquiry_outcome::not_running};
  // One that also runs beside this node belongs to another application.
  auto const other = std::ranges::find(a.neighbours, false, &neighbour::also_runs_here);
  if (a.outcome == inquiry_outcome::not_running && other != a.neighbours.end())
    return {.text = fmt::format("its host runs {}, which may be this application under another name",
                                other->node),
            .is_running = true};
  return a;
}

bool roll_call::is_asked(std::string const& companion) const {
  return entries_.contains(companion) || entries_.contains(base::vm_of_companion(companion));
}

void roll_call::end_round(entry& e, inquiry_answer const& a, base::time_point now) {
  // A VM that is not connected has not spoken for itself: epmd has said that no companion is beside it.
  bool const rests_on_epmd =
      a.outcome == inquiry_outcome::not_running ||
      (a.outcome == inquiry_outcome::in_no_cluster && e.at == step::vm && e.how == contact::none);
  bool const has_vanished = e.answered_at && e.outcome != inquiry_outcome::in_no_cluster;
  if (!rests_on_epmd)
    e.confirm_at.reset();
  else if (!e.confirm_at)
    e.confirm_at = now + (has_vanished ? base::epmd_vanished_node_wait : base::epmd_unknown_node_wait);
  e.is_provisional = e.confirm_at && e.round_began < *e.confirm_at;
  e.pending = 0;
  e.answered_at = now;
  e.outcome = a.outcome;
  e.problem = a.text;
  e.runs_apart = a.has_leader || (a.outcome == inquiry_outcome::failed && a.is_running);
}

void roll_call::doubt(std::string const& node) {
  for (auto& [listed, e] : entries_)
    if (listed == node || e.asked == node) e = {.how = e.how};
}

bool roll_call::has_answered(entry const& e, base::time_point now) const {
  return e.outcome != inquiry_outcome::failed && e.answered_at &&
         now < *e.answered_at + periods_valid * period_;
}

bool roll_call::have_all_answered(base::time_point now) const {
  return std::ranges::all_of(entries_, [&](auto const& e) { return has_answered(e.second, now); });
}

std::string roll_call::find_unaccounted(base::time_point now) const {
  for (auto const& [node, e] : entries_) {
    if (e.outcome == inquiry_outcome::failed && e.answered_at)
      return fmt::format("{} cannot be asked ({})", node, e.problem);
    if (!has_answered(e, now)) return fmt::format("{} has not answered yet", node);
    if (e.outcome == inquiry_outcome::in_cluster) return fmt::format("{} has voters", node);
  }
  return {};
}

std::string roll_call::find_running() const {
  for (auto const& [node, e] : entries_)
    if (e.runs_apart) return node;
  return {};
}

std::string roll_call::find_unconfirmed() const {
  for (auto const& [node, e] : entries_)
    if (e.is_provisional)
      return fmt::format("{} or its companion is unknown to an epmd that may have just restarted", node);
  return {};
}

} // namespace remora::raft
