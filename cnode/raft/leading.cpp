// What a leader does: rounds of heartbeats, and what their answers prove.
//
//   check-quorum   thesis, 6.2: without a majority that answers within the election timeout it steps down
//   lease          thesis, 6.4.1: a voter that answers a round votes for nobody else for what it promises, by
//                  its own clock, from when it heard it. The leader counts from when it sent the round, and
//                  less, as both clocks may be wrong by drift_max (surely()). The lease holds as long as a
//                  majority's promises do.
//   hand-over      thesis, 3.10. The next leader wins without waiting for promises to run out. So the leader
//                  first ends its leadership, for the whole of this term, and then tells the next one to stand.
#include "raft/machine.hpp"

#include "base/check.hpp"

#include <algorithm>

namespace remora::raft {

namespace {
constexpr std::size_t rounds_max = 256; // that can still be answered
}

void core::machine::become_leader() {
  base::check(saved_generation_ >= vote_generation_ && s_.term == d_.term && s_.voted_for == self_.node,
              "election: a leader's term and vote are on disk");
  campaign_.reset();
  election_.reset();
  role_ = role::leader;
  if (has_many_versions()) d_.config.version = 1; // The new term, below, keeps it the newest.
  token_ = token_of(d_.term, chooses_voters() ? draw_token_offset(limits_.version_max) : d_.config.version);
  followers_.clear();
  rounds_.clear();
  last_round_ = 0;
  led_since_ = quorum_sent_ = now_;
  lease_until_ = {};
  // The word of the leader of the term before this: nobody has led in between.
  std::optional<name_desk::name_set> left;
  if (auto const l = std::exchange(left_, std::nullopt); l && l->term + 1 == d_.term)
    left.emplace(l->all.begin(), l->all.end());
  auto const overlap = lease_ ? lease_->predecessor_may_lead_for() : base::duration();
  horizon_ = std::min(horizon_, now_ + at_least(extended_lease)); // All earlier leases have begun by now.
  auto const first_shards = left ? base::time_point() : first_shards_at();
  // The first leader of a new cluster has only that cluster's predecessor to wait for.
  auto const last_granted = founded_in_ && *founded_in_ + 1 == d_.term ? predecessor_ended() : now_;
  desk_.begin(d_.term, std::max(horizon_, last_granted + at_least(overlap + name_lease())), std::move(left));
  desk_.delay_shards(first_shards);
  desk_.refuse_up_to(outgrown_term_);
  if (chooses_voters()) desk_.skip_tokens(draw_token_offset(limits_.name_tokens_max));
  for (auto& [node, p] : peers_) {
    p.table = 0;
    p.told = {};
    p.streamed = 0;
    p.horizon = {};
  }
  table_told_ = 0;
  planned_at_.reset();
  handover_.reset();
  change_.reset();
  checks_.clear();
  // Before it changes anything the configuration is of its own term, and a majority has it so (Schultz,
  // Dardik and Tripakis, BecomeLeader): earlier leaders cannot change theirs any more.
  if (d_.config.term != d_.term) {
    d_.config.term = d_.term;
    changed();
  }
  led_by_now({self_.node, d_.term, token_, 0, now_});
  beat();
}

// Its own vote was a part of the majority that its lease rests on, and callers may have been told how long the lease
// holds: until then it votes only for the node that it hands over to. Requests that are under way are sent again, to
// the next leader.
void core::machine::stop_leading() {
  if (!leads()) return;
  // The Lease can then be released in the way that other programs know.
  if (lease_ && desk_.settled(now_) && desk_.name_count() == 0) horizon_ = {};
  if (auto held = has_horizon() && !lease_ ? desk_.held(now_) : std::nullopt)
    left_behind_ = wire::names_held{leader_.term, std::move(*held)};
  promise(lease_until_);
  role_ = role::follower;
  lease_until_ = {};
  next_beat_.reset();
  followers_.clear();
  rounds_.clear();
  desk_.end();
  handover_.reset();
  change_.reset();
  checks_.clear();
  set_election(now_ + random_timeout());
}

// First it leads no more, then the next one hears of it.
void core::machine::give_way(std::string const& next) {
  auto const of = leader_.term;
  auto held = sure() ? desk_.held(now_) : std::nullopt;
  stop_leading();
  lose_leader();
  if (held) // whoever wins
    for (auto const& [node, p] : peers_)
      if (p.speaks && (lease_ || find_voter(s_.config, node) != nullptr))
        post_now(node, wire::names_held{of, *held});
  if (!next.empty()) post_now(next, wire::timeout_now{of});
}

// A voter has a later term, and does not hear this leader any more. The leader stands in a term that is later still,
// and its followers, which hear it, vote for it again.
void core::machine::stand_again(raft::term above) {
  if (auto held = sure() ? desk_.held(now_) : std::nullopt)
    left_ = wire::names_held{d_.term, std::move(*held)};
  stop_leading();
  lose_leader();
  if (above > d_.term) see_term(above);
  if (may_stand()) start_vote(0);
}

// ---- rounds

void core::machine::beat() {
  if (desk_.exhausted() && limits_.term_max > d_.term) return stand_again(d_.term);
  next_beat_ = now_ + options_.heartbeat;
  ++last_round_;
  rounds_.push_back(now_);
  if (rounds_.size() > rounds_max) rounds_.pop_front();
  leader_.round = last_round_;
  leader_.heard = now_;
  recount();
  advance_horizon();
  desk_.expire(now_);
  if (sure()) desk_.renew(self_.node, client_.renew(now_), session_lease(), now_);
  auto const own = desk_.standing_of(self_.node);
  std::vector<news> told;
  client_.confirmed(d_.term, own.confirmed, own.over, own.lease, now_, told);
  say_all(std::move(told));
  for (auto& [node, p] : peers_)
    if (p.speaks || (p.is_foreign && is_automatic()) || find_voter(s_.config, node) != nullptr)
      beat_to(node, p);
  serve_names();
  for (auto& [node, p] : peers_)
    if (p.speaks && sure()) tell_table(node, &p); // again, if it was lost
  check_tokens();
}

void core::machine::beat_to(std::string const& node, peer& p) {
  announce_horizon(node, p);
  wire::heartbeat h;
  h.term = d_.term;
  h.token = token_;
  h.round = last_round_;
  h.config = wire::stamp_of(s_.config);
  if (p.config != h.config) h.full = s_.config;
  auto const s = desk_.standing_of(node);
  h.confirmed = s.confirmed;
  h.session_over = s.over;
  h.name_lease = s.lease == base::duration{} ? options_.name_lease : s.lease;
  post(node, h);
}

void core::machine::on_message(std::string const& from, wire::heartbeat_reply const& m) {
  if (!leads()) return;
  bool const votes = is_voter(s_.config, from, m.instance);
  if (m.term > d_.term && votes) return stand_again(m.term);
  if (m.term != d_.term || m.round > last_round_) return;
  auto const p = peers_.find(from);
  if (p == peers_.end()) return;
  if (!p->second.speaks) post_now(from, own_hello(true)); // its own was lost
  p->second.config = m.config;
  p->second.instance = m.instance;
  p->second.priority = m.priority;
  if (desk_.may_have(m.table)) p->second.table = std::max(p->second.table, m.table);
  auto const first = last_round_ - rounds_.size() + 1;
  if (m.round >= first) {
    if (now_ > p->second.heard + options_.timeout_max) p->second.steady_since = now_;
    p->second.heard = now_;
    p->second.answered_round_of = std::max(p->second.answered_round_of, rounds_.at(m.round - first));
  }
  if (votes && m.round >= first) {
    auto const sent = rounds_.at(m.round - first);
    auto& f = followers_[from];
    if (f.instance != m.instance) f = follower{};
    f.instance = m.instance;
    f.sent = std::max(f.sent, sent);
    f.promised_until = std::max(f.promised_until, sent + surely(m.promise));
    f.heard = now_;
    f.config = m.config;
    f.priority = m.priority;
    recount();
  }
  if (sure()) desk_.renew(from, m.renewal, session_lease(), now_);
  tell_table(from, &p->second);
  after_answer();
}

// What a majority has promised, and when it was last heard.
void core::machine::recount() {
  std::vector<base::time_point> promised;
  std::vector<base::time_point> sent;
  for (auto const& v : s_.config.voters) {
    if (v.node == self_.node && v.instance == s_.instance) { // it votes for nobody while it leads
      promised.push_back(now_ + surely(lease()));
      sent.push_back(now_);
      continue;
    }
    auto const f = followers_.find(v.node);
    if (f == followers_.end() || v.instance == 0 || f->second.instance != v.instance) continue;
    promised.push_back(f->second.promised_until);
    sent.push_back(f->second.sent);
  }
  lease_until_ = of_majority(promised, s_.config.voters.size()).value_or(base::time_point{});
  if (lease_) lease_until_ = std::min(lease_until_, lease_->until());
  if (auto const s = of_majority(sent, s_.config.voters.size())) quorum_sent_ = std::max(quorum_sent_, *s);
}

void core::machine::after_answer() {
  serve_names();
  check_tokens();
  advance_changes();
  if (leads()) try_handover();
  if (leads()) perhaps_prefer();
}

// ---- named elections

void core::machine::on_message(std::string const& from, wire::claims const& m) {
  if (!leads() || m.term != d_.term || !sure()) return;
  auto const out = desk_.claimed(from, m, now_);
  if (!out) return;
  for (auto const& c : m.all)
    if (auto const r = rows_.find(c.name);
        c.what == wire::claim::kind::gone && r != rows_.end() && r->second.node == from && has_horizon())
      desk_.clear_row(c.name);
  post(from, *out);
  serve_names();
  try_handover();
}

// Otherwise a name that was released just before a cut would wait for a whole extended lease. Names that are not in
// the table still wait, because the predecessor may have granted a shard of another count that this node has not seen.
void core::machine::learn_left(wire::names_held const& m) {
  name_desk::name_set const left(m.all.begin(), m.all.end());
  for (auto const& [name, r] : rows_)
    if (!left.contains(name)) desk_.was_released(name);
  serve_names();
}

void core::machine::serve_names() {
  if (!sure()) return;
  desk_.give(now_);
  for (auto& [node, g] : desk_.grants_due(now_, 2 * options_.heartbeat)) post(node, std::move(g));
  if (std::exchange(table_told_, desk_.table_version()) == desk_.table_version()) return;
  for (auto& [node, p] : peers_)
    if (p.speaks) tell_table(node, &p);
  tell_table(self_.node, nullptr);
}

// What the node has not heard yet; again, if it was told and has not said so.
void core::machine::tell_table(std::string const& node, peer* p) {
  auto const has = p != nullptr ? p->table : table_;
  if (desk_.has_all(has)) return;
  if (p == nullptr) return post(node, desk_.table_since(has));
  auto const what = std::pair(has, desk_.table_version());
  bool const is_in_flight = now_ < p->told_at + 2 * options_.heartbeat;
  // In a burst of changes, repeating all unconfirmed rows with each would cost quadratic time.
  bool const continues = is_in_flight && p->streamed > has + many_rows;
  if (continues ? desk_.has_all(p->streamed) : is_in_flight && p->told == what) return;
  if (!continues) {
    p->told = what;
    p->told_at = now_;
  }
  auto part = desk_.table_since(continues ? p->streamed : has);
  p->streamed = part.to;
  post(node, std::move(part));
}

void core::machine::check_tokens() {
  if (!sure()) return;
  auto const open = std::exchange(checks_, {});
  for (auto const& c : open) {
    using what = name_desk::standing_of_token;
    auto const mine = token_ > c.token ? what::stale : what::unknown;
    auto const s = c.token == token_        ? what::current
                   : is_name_token(c.token) ? desk_.look_up(c.token, now_)
                                            : mine;
    if (s == what::current)
      answer(c.from, std::nullopt);
    else if (s == what::unsure)
      checks_.push_back(c);
    else
      answer(c.from, s == what::stale ? failure::stale_token : failure::unknown_token);
  }
}

// ---- handing over

bool core::machine::can_take_over(std::string const& node) const {
  auto const p = peers_.find(node);
  if (p == peers_.end()) return false;
  if (lease_) return p->second.priority > 0 && answers(node, p->second.instance);
  auto const f = followers_.find(node);
  return f != followers_.end() && is_voter(s_.config, node, f->second.instance) && f->second.priority > 0 &&
         f->second.config == wire::stamp_of(s_.config) && now_ <= f->second.heard + options_.timeout_min;
}

std::string core::machine::best_successor() const {
  std::string out;
  std::pair<std::uint32_t, base::time_point> best{};
  for (auto const& [node, p] : peers_)
    if (can_take_over(node) && std::pair(p.priority, p.heard) > best) {
      best = {p.priority, p.heard};
      out = node;
    }
  return out;
}

void core::machine::ask_handover(std::string const& to, asker const& from, bool again) {
  bool const resigned = to.empty() && again && !from.node.empty(); // it led, and this node does now
  if (to == self_.node || resigned) return answer(from, std::nullopt);
  if (handover_) return answer(from, failure::busy);
  auto const* const v = to.empty() ? nullptr : find_voter(s_.config, to);
  if (!to.empty() && v == nullptr && !lease_) return answer(from, failure::not_voter);
  if (!to.empty() && !peers_.contains(to)) return answer(from, failure::unknown_node);
  if (to.empty() && (lease_ ? best_successor().empty() : s_.config.voters.size() == 1))
    return answer(from, failure::unknown_node);
  handover_ = handover{to, from, true, now_ + options_.timeout_max};
  try_handover();
}

void core::machine::step_down() {
  if (!handover_) handover_ = handover{{}, {}, false, now_ + options_.timeout_max};
  try_handover();
}

void core::machine::try_handover() {
  if (!handover_) return;
  // What it leads by is on its own disk, or it would refuse its vote to a candidate that has yet to hear of
  // it: the saved configuration, and the answers to it, try again.
  if (d_.config != s_.config) return;
  // A release or a grant that the next leader overtakes is dropped, and its name would then wait for a whole lease.
  // If all nodes stop together, the Lease is released without a horizon only after the last name.
  bool const names_move = desk_.awaits_confirmation() || client_.awaits_answer() ||
                          (lease_ && options_.leaving && has_horizon() && desk_.name_count() > 0);
  if (names_move && now_ + options_.timeout_max / 2 < handover_->until) return;
  auto const to = handover_->to.empty() ? best_successor() : handover_->to;
  if (to.empty() ? !lease_ : !can_take_over(to)) return;
  give_way(to);
}

void core::machine::handover_failed(failure why) {
  auto const h = *std::exchange(handover_, std::nullopt);
  if (h.asked) answer(h.from, why);
}

// "A leader with a lower priority hands over": to a node that has answered without a gap for a while, and not again
// and again to one that does not last.
void core::machine::perhaps_prefer() {
  if (handover_ || change_ || !sure() || !is_committed() || now_ < led_since_ + 2 * options_.timeout_max)
    return;
  for (auto const& [node, p] : peers_) {
    if (p.priority <= options_.priority || !can_take_over(node) ||
        now_ < p.steady_since + 4 * options_.timeout_max)
      continue;
    auto& [not_before, pause] = not_to_[node];
    if (now_ < not_before) continue;
    pause = std::clamp(pause * 2, 8 * options_.timeout_max, 128 * options_.timeout_max);
    not_before = now_ + pause;
    handover_ = handover{node, {}, false, now_ + options_.timeout_max};
    return try_handover();
  }
}

} // namespace remora::raft
