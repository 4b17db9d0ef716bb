#include "raft/roll_call.hpp"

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
    if (e.pending != 0 || (e.answered_at && now < *e.answered_at + period)) continue;
    bool const is_companion = e.how == contact::takes_part || !base::vm_of_companion(node).empty();
    out.push_back(is_companion ? ask(node, e, step::companion, node)
                               : ask(node, e, step::default_companion, base::default_companion_of(node)));
  }
  return out;
}

inquiry roll_call::ask(std::string const& listed, entry& e, step at, std::string node) {
  e.pending = ++last_id_;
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
  e.pending = 0;
  e.answered_at = now;
  e.outcome = a.outcome;
  e.problem = a.text;
  return std::nullopt;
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

std::string way_out(std::string_view own_node) {
  return fmt::format("singletons and fenced names wait until the missing nodes answer or discovery no longer "
                     "lists them; if they have stopped for good, run `remora election recover --node {}` on "
                     "that node's host",
                     own_node);
}

} // namespace remora::raft
