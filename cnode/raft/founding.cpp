// The life of an automatic cluster: when it is formed, forgotten or recovered.
//
// Forgetting a cluster is the same as a restart without a disk, and as safe. Only forming a new one rests on an assumption, which
// is that discovery lists every running node. Each of them must have answered the roll call that it is in no cluster.
#include "base/node_name.hpp"
#include "raft/machine.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace remora::raft {

namespace {

// A short election timeout must not make a node dial in a loop.
constexpr base::duration roll_call_period_min = std::chrono::milliseconds(250);
// Even a test waits for the clock's next terms, so that its tokens exceed those of the test before it.
constexpr base::duration clock_term_length = std::chrono::milliseconds(100);

} // namespace

// ---- Evidence

// Named voters and a Lease need no evidence, so they ask only the nodes that they have yet to meet.
void core::machine::call_roll(std::vector<std::string> const& listed) {
  using contact = roll_call::contact;
  auto const contact_with = [&](std::string const& node) {
    auto const p = peers_.find(node);
    if (p == peers_.end()) return contact::none;
    return p->second.speaks ? contact::takes_part : contact::connected;
  };
  std::map<std::string, contact> nodes;
  for (auto const& node : listed) {
    auto const companion = base::default_companion_of(node);
    if (node == self_.node || companion == self_.node) continue;
    auto const& asked = contact_with(companion) == contact::takes_part ? companion : node;
    if (is_automatic() || contact_with(asked) != contact::takes_part)
      nodes.emplace(asked, contact_with(asked));
  }
  roll_.set_nodes(nodes);
  // An ordinary election is over before anybody has to be asked.
  if (configured_here() && (!leader_.node.empty() || now_ < leaderless_since_ + options_.timeout_min)) return;
  for (auto& one : roll_.begin_rounds(std::max(options_.timeout_max, roll_call_period_min), now_))
    out_->emplace_back(std::move(one));
}

void core::machine::on(inquiry_answer const& e) {
  std::erase_if(dials_, [&](auto const& one) { return one.second == e.id; });
  auto next = roll_.answered(e, now_);
  if (next) out_->emplace_back(std::move(*next));
}

// ---- Forming

raft::term core::machine::clock_term() const {
  auto const since_1970 = clock_offset_ ? now_.time_since_epoch() + *clock_offset_ : base::duration();
  return std::min(limits_.term_max - 1, std::max(forgotten_term_, term_at(since_1970)));
}

// Without evidence, only the full number of nodes suggests that none is elsewhere.
std::size_t core::machine::founders_needed() const {
  return lists_all_ || is_survivor_ ? majority(options_.cluster_size) : options_.cluster_size;
}

std::string core::machine::find_obstacle(std::size_t needed) const {
  for (auto const& [node, p] : peers_)
    if (p.configured) return fmt::format("{} still belongs to a cluster that has no leader", node);
  if (auto const why = unaccounted_.empty() ? roll_.find_unaccounted(now_) : unaccounted_; !why.empty())
    return why + ", so a cluster may exist already";
  auto const found =
      1 + static_cast<std::size_t>(std::ranges::count_if(peers_, [&](auto const& one) {
        return one.second.speaks && one.second.votes && one.second.expect == options_.cluster_size;
      }));
  if (found < needed)
    return fmt::format("the first election needs {} connected nodes with cluster_size {}, and has {}", needed,
                       options_.cluster_size, found);
  return {};
}

std::string core::machine::find_unconfirmed() const {
  return is_list_provisional_ ? "discovery has yet to ask epmd again, which may have just restarted"
                              : roll_.find_unconfirmed();
}

std::string core::machine::why_not_forming(std::size_t needed) const {
  auto const obstacle = find_obstacle(needed);
  return obstacle.empty() ? find_unconfirmed() : obstacle;
}

bool core::machine::has_no_predecessor() const {
  return options_.has_no_predecessor && forgotten_cluster_ == 0;
}

base::duration core::machine::founding_wait() const {
  return has_no_predecessor() ? clock_term_length : options_.timeout_max;
}

// The last node of an earlier cluster may have run until the first survey that lacks it. The founder waits at least this long
// after that survey, which adds no time unless the survey was late.
base::duration core::machine::unopposed_min() const {
  return std::max(founding_wait() - survey_period, base::duration());
}

// Nodes find each other in several steps, so it also waits until nothing has stood against it for a while.
bool core::machine::may_form() {
  if (!is_automatic()) return true;
  if (!clock_offset_ || !find_obstacle(founders_needed()).empty()) {
    form_from_ = std::max(form_from_, now_ + founding_wait());
    unopposed_since_.reset();
  } else if (!unopposed_since_) {
    form_from_ = std::max(form_from_, now_ + unopposed_min());
    unopposed_since_ = now_;
  }
  // A confirmation is a wait already, so no second one follows it.
  if (now_ >= form_from_ && !find_unconfirmed().empty()) form_from_ = now_ + options_.heartbeat;
  return now_ >= form_from_;
}

// ---- A lost majority

std::vector<std::string> core::machine::lost_voters() const {
  std::vector<std::string> out;
  for (auto const& v : s_.config.voters) {
    auto const p = peers_.find(v.node);
    bool const is_here = v.node == self_.node ? v.instance == s_.instance
                                              : p != peers_.end() && p->second.instance == v.instance;
    if (!is_here) out.push_back(v.node);
  }
  return out;
}

std::string core::machine::why_no_leader() const {
  if (!started_ || !leader_.node.empty()) return {};
  if (lease_) return lease_->why_no_leader(now_, leaderless_since_);
  if (!is_automatic()) return {};
  if (!configured_here()) return why_not_forming(founders_needed());
  auto const lost = lost_voters();
  if (s_.config.voters.size() - lost.size() >= majority(s_.config.voters.size())) return {};
  return fmt::format("the majority of the voters is lost: {} of {} are unreachable or have restarted ({})",
                     lost.size(), s_.config.voters.size(), fmt::join(lost, ", "));
}

std::string core::machine::way_out() const {
  auto const usual = raft::way_out(options_, self_.node);
  if (!started_ || !is_automatic()) return usual;
  if (auto const node = roll_.find_running(); !node.empty())
    return fmt::format(
        "a node runs at {}, and may be the leader; repair the connection to it, or stop it. "
        "If it belongs to another application, give each its own cluster_id, or exclude it with allow",
        node);
  if (why_no_leader().empty()) { // The connection to a vanished host stays open for a minute.
    std::vector<std::string_view> voters;
    voters.reserve(s_.config.voters.size());
    for (auto const& v : s_.config.voters) voters.push_back(v.node);
    return fmt::format("an election is in progress; if this lasts, check that these voters run and are "
                       "connected: {}",
                       fmt::join(voters, ", "));
  }
  bool const has_lost_majority =
      configured_here() || std::ranges::any_of(peers_, [](auto const& p) { return p.second.configured; });
  if (has_lost_majority) return usual;
  if (!unaccounted_.empty())
    return "repair discovery, so that it lists every running node, including this one";
  if (!roll_.find_unaccounted(now_).empty())
    return "start that node, or remove it from the discovery source; " + usual;
  if (!find_obstacle(founders_needed()).empty())
    return "start more nodes with the same cluster_size, or lower cluster_size";
  return "this takes a few seconds";
}

bool core::machine::is_beyond_repair() const {
  if (!configured_here()) return d_.accepted.number != 0 && now_ >= accepted_at_ + patience();
  if (!leader_.node.empty() || now_ < leaderless_since_ + options_.timeout_max) return false;
  // A node name runs once, so another instance under a voter's name proves that the voter has ended.
  auto const may_run = [&](voter const& v) {
    if (v.node == self_.node) return v.instance == s_.instance;
    auto const p = peers_.find(v.node);
    return p == peers_.end() || p->second.instance == 0 || p->second.instance == v.instance;
  };
  if (!is_quorum(s_.config, may_run)) return true;
  // If every listed node has answered, the absent voters have ended too. They must be a minority, so that even a wrong list
  // cannot hide a working cluster.
  auto const is_present = [&](voter const& v) { return v.node == self_.node || peers_.contains(v.node); };
  return lists_all_ && unaccounted_.empty() && roll_.have_all_answered(now_) &&
         is_quorum(s_.config, is_present) &&
         !is_quorum(s_.config, [&](voter const& v) { return is_present(v) && may_run(v); });
}

void core::machine::forget_if_beyond_repair() {
  if (!is_automatic() || !is_beyond_repair()) return;
  is_survivor_ = is_survivor_ || configured_here();
  forget_cluster();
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
  forgotten_cluster_ = d_.config.cluster != 0 ? d_.config.cluster : d_.accepted_config.cluster;
  s_ = d_ = durable{.instance = random_.next() | 1U, .promise = lease()};
  changed_vote();
  writing_.reset();
  held_.clear();
  own_.clear();
  proposal_.reset();
  left_.reset();
  left_behind_.reset();
  foreign_.clear();
  leader_ = promised_ = {};
  promised_until_ = kept_until_ = {};
  table_term_ = table_ = 0;
  outgrown_term_ = 0;
  form_from_ = now_ + options_.timeout_max;
  unopposed_since_.reset();
  founded_in_.reset();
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
  else if (!e.is_forced && !roll_.find_running().empty())
    refusal = failure::node_runs;
  if (refusal) {
    out_->emplace_back(reply{e.id, *refusal});
    return;
  }
  forget_cluster();
  adopt({random_.next() | 1U, clock_term() + 1, 1, {{self_.node, d_.instance}}});
  await_leader(e.id);
}

// ---- Two clusters

// Two clusters that do not see each other can have the same term, as after `recover` on both sides of a partition. So each
// leader begins its tokens at a random place in the lower half of the term's room.
std::uint64_t core::machine::draw_token_offset(std::uint64_t room) { return random_.below(room / 2 + 1); }

// Of two clusters the one with the greater tokens survives, unless it has no leader.
bool core::machine::yields_to(wire::envelope const& foreign) const {
  auto const* const beat = std::get_if<wire::heartbeat>(&foreign.body);
  if (!is_automatic() || beat == nullptr) return false;
  return std::pair(beat->term, foreign.cluster) > std::pair(d_.term, s_.config.cluster) ||
         (leader_.node.empty() && now_ >= leaderless_since_ + patience());
}

// A node that joins from another cluster reports that cluster's term. Stores may have seen its tokens, and would reject lower
// ones for ever, so their holders lose them and the names are granted again in a later term.
void core::machine::outgrow(raft::term foreign) {
  if (foreign <= outgrown_term_ || foreign >= limits_.term_max) return;
  outgrown_term_ = foreign;
  desk_.refuse_up_to(foreign);
  if (desk_.has_refused_tokens()) stand_again(foreign);
}

} // namespace remora::raft
