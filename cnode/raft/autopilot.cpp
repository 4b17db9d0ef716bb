// Automatic voters (options::cluster_size), after hashicorp/raft-autopilot.
//
// The leader compares the voters with the nodes that answer it, and makes one change at a time (changes.cpp). A node without a
// disk is a new instance after each start, so it never votes twice, and its promises are not needed after it has gone.
#include "raft/machine.hpp"

#include <algorithm>

namespace remora::raft {

namespace {

// Five voters survive two failures. More would only make each round and each change slower.
constexpr std::size_t automatic_voters_max = 5;

// An even number of voters survives no more failures than one voter less, and has one more voter that can fail.
constexpr bool is_even(std::size_t voters) { return voters % 2 == 0; }

constexpr std::size_t voters_for(std::size_t nodes) {
  auto const most = std::min(nodes, automatic_voters_max);
  return is_even(most) ? most - 1 : most;
}

} // namespace

// ---- The state of each node

// A companion that restarts, or a short pause, should not cost a voter its seat.
base::duration core::machine::dead_after() const { return 3 * options_.timeout_max; }

// A node that keeps coming and going should not get a seat.
base::duration core::machine::stable_after() const { return options_.timeout_max; }

bool core::machine::answers(std::string const& node, std::uint64_t instance) const {
  auto const p = peers_.find(node);
  return p != peers_.end() && p->second.speaks && p->second.instance == instance &&
         now_ <= p->second.heard + options_.timeout_min;
}

core::machine::voter_states core::machine::classify_voters() const {
  voter_states out;
  for (auto const& v : s_.config.voters) {
    if (v.node == self_.node) continue;
    if (answers(v.node, v.instance)) {
      (peers_.at(v.node).votes ? out.staying : out.leaving).push_back(v.node);
      continue;
    }
    auto const f = followers_.find(v.node);
    auto const heard = f != followers_.end() ? f->second.heard : led_since_;
    out.is_early = out.is_early || (peers_.contains(v.node) && now_ < led_since_ + options_.timeout_min);
    (now_ >= heard + dead_after() ? out.dead : out.failing).push_back(v.node);
  }
  // With an even number of voters, or a leader that is about to stop, waiting is the greater risk.
  bool const is_urgent = is_even(s_.config.voters.size()) || options_.leaving;
  for (auto const& [node, p] : peers_)
    if (p.votes && answers(node, p.instance) && find_voter(s_.config, node) == nullptr &&
        (is_urgent || now_ >= p.steady_since + stable_after()))
      out.spare.push_back(node);
  std::stable_partition(out.spare.begin(), out.spare.end(),
                        [&](auto const& node) { return peers_.at(node).priority > 0; });
  return out;
}

// ---- The rules, in their order

// Removals come first. A promotion would raise the majority while a bad voter still counts, and the newcomer is the least proven.
std::optional<core::machine::voter_plan> core::machine::plan_voters(voter_states const& s) const {
  if (auto plan = remove_dead_voter(s)) return plan;
  if (auto plan = make_way_for_departure(s)) return plan;
  // The remaining changes are optional, and while a voter is silent any of them could cost the majority.
  if (!s.dead.empty() || !s.failing.empty()) return std::nullopt;
  return options_.leaving ? promote_successor(s) : keep_odd_number(s);
}

// A dead voter keeps its seat unless removing it gains something, because it may return and complete a majority.
std::optional<core::machine::voter_plan> core::machine::remove_dead_voter(voter_states const& s) const {
  auto const count = s_.config.voters.size();
  bool const has_replacement = !s.spare.empty();
  bool const is_surplus = is_even(count) || count > voters_for(options_.cluster_size);
  if (s.dead.empty() || (!has_replacement && !is_surplus)) return std::nullopt;
  return voter_plan{.add = false, .node = s.dead.back()};
}

// A voter that leaves gives up its seat while it can still help to commit that. Silent voters go before it, because the rest
// could not outvote them afterwards.
std::optional<core::machine::voter_plan> core::machine::make_way_for_departure(voter_states const& s) const {
  if (!options_.leaving && s.leaving.empty()) return std::nullopt;
  for (auto const* const group : {&s.dead, &s.failing, &s.leaving})
    if (!group->empty()) return voter_plan{.add = false, .node = group->back()};
  return std::nullopt;
}

// A leader cannot remove itself. It hands over to a voter, so it promotes a node if no voter can lead.
std::optional<core::machine::voter_plan> core::machine::promote_successor(voter_states const& s) const {
  bool const has_candidate = !s.spare.empty() && peers_.at(s.spare.front()).priority > 0;
  if (!has_candidate || !best_successor().empty()) return std::nullopt;
  return voter_plan{.add = true, .node = s.spare.front()};
}

// A healthy cluster has as many voters as its nodes allow.
std::optional<core::machine::voter_plan> core::machine::keep_odd_number(voter_states const& s) const {
  auto const count = s_.config.voters.size();
  auto const wanted = voters_for(count + s.spare.size());
  if (count < wanted) return voter_plan{.add = true, .node = s.spare.front()};
  if (count > wanted) return voter_plan{.add = false, .node = s.staying.back()};
  return std::nullopt;
}

// ---- Carrying out a plan

void core::machine::steer_voters() {
  if (!is_automatic() || handover_ || d_.config != s_.config) return;
  // A new term starts the versions again, so they never run out.
  if (has_many_versions() && options_.priority > 0) return stand_again(d_.term);
  auto const states = classify_voters();
  if (states.is_early) return;
  auto const plan = plan_voters(states);
  if (!plan) {
    planned_at_.reset();
    if (options_.leaving && !best_successor().empty()) step_down();
    return;
  }
  // A voter may have died a moment ago, so the next majority has to answer a round that began after this decision.
  if (!planned_at_) {
    planned_at_ = now_;
    beat();
    if (!leads()) return;
  }
  configuration next;
  if (find_wrong_change(plan->add, plan->node, next) || !can_install(next)) return;
  bool const has_answered = is_quorum(next, [&](voter const& v) {
    return v.node == self_.node ||
           (answers(v.node, v.instance) && peers_.at(v.node).answered_round_of >= *planned_at_);
  });
  if (!has_answered || !is_horizon_known_to(next)) return;
  planned_at_.reset();
  install(std::move(next));
}

bool core::machine::is_needed() const {
  if (!started_) return false;
  if (has_horizon() && client_.has_unsent_releases(now_)) return true;
  if (lease_) return leads() || lease_->names_this_node() || lease_->is_writing();
  if (!is_automatic() || options_.observer) return false;
  // The leader may have promoted this node just before it heard that it leaves. A later heartbeat would say so.
  if (!is_bound() && !leads())
    return !leader_.node.empty() &&
           (!options_.leaving || leader_.heard < leaving_since_ + options_.heartbeat);
  return std::ranges::any_of(peers_, [&](auto const& one) {
    auto const& [node, p] = one;
    return p.speaks && (!leads() || p.votes || find_voter(s_.config, node) != nullptr);
  });
}

} // namespace remora::raft
