// Automatic voters (options::cluster_size), after hashicorp/raft-autopilot.
//
// The leader compares the voters with the nodes that answer it, and makes one change at a time (changes.cpp). A node without a
// disk is a new instance after each start, so it never votes twice, and its promises are not needed after it has gone.
//
// Forgetting the cluster is the same as such a restart, and as safe. The only step that rests on an assumption is forming a new
// cluster: `cluster_size` nodes without a configuration that see no trace of another cluster take it that there is none.
#include "raft/machine.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace remora::raft {

namespace {

constexpr std::size_t automatic_voters_max = 5;

constexpr std::size_t voters_for(std::size_t nodes) {
  return (std::min(nodes, automatic_voters_max) - 1) | 1U;
}

} // namespace

// ---- The leader's changes

bool core::machine::answers(std::string const& node, std::uint64_t instance) const {
  auto const p = peers_.find(node);
  return p != peers_.end() && p->second.speaks && p->second.instance == instance &&
         now_ <= p->second.heard + options_.timeout_min;
}

core::machine::census core::machine::take_census() const {
  census out;
  for (auto const& v : s_.config.voters) {
    if (v.node == self_.node) continue;
    if (answers(v.node, v.instance)) {
      (peers_.at(v.node).votes ? out.staying : out.leaving).push_back(v.node);
      continue;
    }
    auto const f = followers_.find(v.node);
    auto const heard = f != followers_.end() ? f->second.heard : led_since_;
    out.is_early = out.is_early || (peers_.contains(v.node) && now_ < led_since_ + options_.timeout_min);
    (now_ >= heard + 3 * options_.timeout_max ? out.dead : out.failing).push_back(v.node);
  }
  // An even number of voters is the worst to have, so then a newcomer need not prove itself first.
  bool const is_urgent = s_.config.voters.size() % 2 == 0 || options_.leaving;
  for (auto const& [node, p] : peers_)
    if (p.votes && answers(node, p.instance) && find_voter(s_.config, node) == nullptr &&
        (is_urgent || now_ >= p.steady_since + options_.timeout_max))
      out.spare.push_back(node);
  std::stable_partition(out.spare.begin(), out.spare.end(),
                        [&](auto const& node) { return peers_.at(node).priority > 0; });
  return out;
}

// A voter is removed before its replacement is added, so no majority depends on the newcomer until the bad voter is out.
std::optional<core::machine::voter_plan> core::machine::plan_voters(census const& c) const {
  auto const remove = [](std::vector<std::string> const& from) { return voter_plan{false, from.back()}; };
  auto const count = s_.config.voters.size();
  bool const departure = options_.leaving || !c.leaving.empty();
  // Without a replacement a dead voter keeps its seat: it may return, and would then complete a majority.
  bool const is_dispensable =
      departure || !c.spare.empty() || count % 2 == 0 || count > voters_for(options_.cluster_size);
  if (!c.dead.empty() && is_dispensable) return remove(c.dead);
  if (!c.failing.empty() && departure) return remove(c.failing);
  if (!c.leaving.empty()) return remove(c.leaving);
  if (!c.dead.empty() || !c.failing.empty()) return std::nullopt;
  if (options_.leaving) {
    bool const has_heir = !c.spare.empty() && peers_.at(c.spare.front()).priority > 0;
    return has_heir && best_successor().empty() ? std::optional(voter_plan{true, c.spare.front()})
                                                : std::nullopt;
  }
  auto const wanted = voters_for(count + c.spare.size());
  if (count < wanted) return voter_plan{true, c.spare.front()};
  if (count > wanted) return remove(c.staying);
  return std::nullopt;
}

void core::machine::steer_voters() {
  if (!is_automatic() || handover_ || d_.config != s_.config) return;
  // A new term starts the versions again, so they never run out.
  if (has_many_versions() && options_.priority > 0) return stand_again(d_.term);
  auto const c = take_census();
  if (c.is_early) return;
  auto const plan = plan_voters(c);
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
  if (!has_answered) return;
  planned_at_.reset();
  install(std::move(next));
}

bool core::machine::is_needed() const {
  if (!started_) return false;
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

// ---- Forming, forgetting and recovering a cluster

raft::term core::machine::clock_term() const {
  auto const since_1970 = clock_offset_ ? now_.time_since_epoch() + *clock_offset_ : base::duration();
  return std::min(limits_.term_max - 1, std::max(forgotten_term_, term_at(since_1970)));
}

std::string core::machine::why_not_forming() const {
  for (auto const& [node, p] : peers_)
    if (p.configured) return fmt::format("{} still belongs to a cluster that has no leader", node);
  if (!unaccounted_.empty()) return unaccounted_ + ", so a cluster may exist already";
  auto const found =
      1 + static_cast<std::size_t>(std::ranges::count_if(peers_, [&](auto const& one) {
        return one.second.speaks && one.second.votes && one.second.expect == options_.cluster_size;
      }));
  if (found < options_.cluster_size)
    return fmt::format("the first election needs {0} connected nodes with cluster_size {0}, and has {1}",
                       options_.cluster_size, found);
  return {};
}

// Nodes find each other in several steps, so it also waits until nothing has stood against it for a while.
bool core::machine::may_form() {
  if (!is_automatic()) return true;
  if (!clock_offset_ || !why_not_forming().empty())
    form_from_ = std::max(form_from_, now_ + options_.timeout_max);
  return now_ >= form_from_;
}

std::string core::machine::why_no_leader() const {
  if (!started_ || !leader_.node.empty()) return {};
  if (lease_) return lease_->why_no_leader();
  if (!is_automatic()) return {};
  if (!configured_here()) return why_not_forming();
  std::vector<std::string> lost;
  for (auto const& v : s_.config.voters) {
    auto const p = peers_.find(v.node);
    bool const is_here = v.node == self_.node ? v.instance == s_.instance
                                              : p != peers_.end() && p->second.instance == v.instance;
    if (!is_here) lost.push_back(v.node);
  }
  if (s_.config.voters.size() - lost.size() >= majority(s_.config.voters.size())) return {};
  return fmt::format("the majority of the voters is lost: {} of {} are unreachable or have restarted ({})",
                     lost.size(), s_.config.voters.size(), fmt::join(lost, ", "));
}

// A node name runs once, so another instance under a voter's name proves that the voter has ended.
bool core::machine::is_beyond_repair() const {
  if (!configured_here()) return d_.accepted.number != 0 && now_ >= accepted_at_ + patience();
  return now_ >= leaderless_since_ + options_.timeout_max && !is_quorum(s_.config, [&](voter const& v) {
           if (v.node == self_.node) return v.instance == s_.instance;
           auto const p = peers_.find(v.node);
           return p == peers_.end() || p->second.instance == 0 || p->second.instance == v.instance;
         });
}

// Of two clusters the one with the greater tokens survives, unless it has no leader.
bool core::machine::yields_to(wire::envelope const& foreign) const {
  auto const* const beat = std::get_if<wire::heartbeat>(&foreign.body);
  if (!is_automatic() || beat == nullptr) return false;
  return std::pair(beat->term, foreign.cluster) > std::pair(d_.term, s_.config.cluster) ||
         (leader_.node.empty() && now_ >= leaderless_since_ + patience());
}

void core::machine::forget_cluster() {
  stop_leading();
  lose_leader();
  follow();
  std::vector<news> over;
  client_.leave_cluster(over);
  say_all(std::move(over));
  forget_rows(limits_.term_max + 1);
  forgotten_term_ = std::max(forgotten_term_, d_.term);
  s_ = d_ = durable{.instance = random_.next() | 1U, .promise = lease()};
  changed_vote();
  writing_.reset();
  held_.clear();
  own_.clear();
  proposal_.reset();
  left_.reset();
  foreign_.clear();
  leader_ = promised_ = {};
  promised_until_ = kept_until_ = {};
  table_term_ = table_ = 0;
  form_from_ = now_ + options_.timeout_max;
  say(configured{});
  for (auto const& [node, p] : peers_) post_now(node, own_hello(true));
}

void core::machine::on(recover const& e) {
  std::optional<failure> refusal;
  if (!started_)
    refusal = failure::stopped;
  else if (!is_automatic())
    refusal = failure::not_automatic;
  else if (!leader_.node.empty())
    refusal = failure::has_leader;
  else if (!votes_at_all() || options_.priority == 0 || options_.leaving)
    refusal = failure::not_voter;
  if (refusal) {
    out_->emplace_back(reply{e.id, *refusal});
    return;
  }
  forget_cluster();
  adopt({random_.next() | 1U, clock_term() + 1, 1, {{self_.node, d_.instance}}});
  await_leader(e.id);
}

} // namespace remora::raft
