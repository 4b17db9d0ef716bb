#include "raft/lease_client.hpp"

#include "raft/quorum.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <tuple>
#include <utility>

namespace remora::raft {

namespace {

// A label or another annotation changes only the version, and must not keep a dead holder's Lease alive.
auto own_fields(lease_record const& r) {
  return std::tie(r.holder, r.term, r.duration, r.renewal, r.is_released);
}

constexpr std::size_t instance_digits = 16;

// Other programs keep the annotations when they take a Lease over, so only the identity says who holds it.
bool is_held_by_remora(lease_record const& r) {
  auto const mark = r.holder.find_last_not_of("0123456789abcdef");
  return mark != std::string::npos && r.holder[mark] == '_' &&
         r.holder.size() == mark + 1 + instance_digits && r.holder.find('@') < mark;
}

} // namespace

std::string lease_identity(std::string const& node, std::uint64_t instance) {
  return fmt::format("{}_{:0{}x}", node, instance, instance_digits);
}

std::string_view node_of_identity(std::string_view identity) {
  return identity.substr(0, identity.rfind('_'));
}

lease_client::lease_client(std::string identity, base::duration duration, lease_words words)
    : identity_(std::move(identity)), duration_(duration), words_(words), pause_(retry_period()) {}

std::optional<lease_request> lease_client::next(intent const& wanted, base::time_point now) {
  if (sent_ && now >= sent_->until)
    answered({.id = sent_->id, .problem = fmt::format("the {} did not answer in time", words_.server)}, now);
  if (term_ != 0 && now >= until_) term_ = 0;
  wanted_ = wanted;
  if (term_ != 0 && !must_read_ && wanted.silent_sessions != written_sessions_) due_ = now;
  if (sent_ || now < next_request_at()) return std::nullopt;
  auto request = must_read_ ? std::optional(lease_request{}) : decide(now);
  if (!request) {
    try_later(now);
    if (now < free_at_) due_ = std::min(due_, free_at_);
    return std::nullopt;
  }
  if (request->acquires) {
    attempted_term_ = request->record.term;
    replaced_term_ = seen_.value_or(lease_record{}).term;
  }
  if (request->verb != lease_verb::get) written_sessions_ = wanted.silent_sessions;
  last_sent_at_ = now;
  sent_ = in_flight{.id = ++last_id_,
                    .verb = request->verb,
                    .at = now,
                    .until = before_last_attempt(now + renew_deadline() / 2, now)};
  request->id = sent_->id;
  request->timeout = sent_->until - now;
  return request;
}

base::time_point lease_client::next_request_at() const {
  return std::max(wanted_.reads_every ? std::min(due_, last_sent_at_ + *wanted_.reads_every) : due_,
                  throttled_until_);
}

std::optional<base::time_point> lease_client::sent_at(std::uint64_t id) const {
  return sent_ && sent_->id == id ? std::optional(sent_->at) : std::nullopt;
}

// Neither a pause nor a request that hangs may keep the holder from its last attempt.
base::time_point lease_client::before_last_attempt(base::time_point wanted, base::time_point now) const {
  auto const last_attempt = until_ - last_attempt_time();
  return term_ != 0 && now < last_attempt ? std::min(wanted, last_attempt) : wanted;
}

std::optional<lease_request> lease_client::decide(base::time_point now) const {
  if (term_ != 0) return write(identity_, term_);
  if (!wanted_.to_lead || now < abstains_until_)
    return names_this_node() ? std::optional(write({}, won_term_)) : std::nullopt;
  if (now < free_at_) return std::nullopt;
  return write(identity_, std::max(highest_term_ + 1, wanted_.least_term));
}

lease_request lease_client::write(std::string holder, raft::term t) const {
  auto record = seen_.value_or(lease_record{});
  auto const verb = record.version.empty() ? lease_verb::create : lease_verb::update;
  bool const acquires = record.term != t;
  record.is_released = holder.empty();
  record.has_horizon = record.is_released && wanted_.has_horizon;
  record.silent_sessions = term_ != 0 ? wanted_.silent_sessions : std::nullopt;
  record.holder = std::move(holder);
  record.term = t;
  record.duration = duration_;
  return {.verb = verb, .record = std::move(record), .acquires = acquires};
}

void lease_client::answered(lease_answer const& a, base::time_point now) {
  if (!sent_ || sent_->id != a.id) return;
  auto const sent = *std::exchange(sent_, std::nullopt);
  problem_ = describe_problem(a, words_);
  if (a.outcome == lease_outcome::conflict) attempted_term_ = 0;
  if (a.outcome == lease_outcome::failed || a.outcome == lease_outcome::conflict) {
    throttled_until_ = now + std::min(a.retry_after, 4 * duration_);
    return try_later(now);
  }
  due_ = now;
  must_read_ = false;
  observe(a.outcome == lease_outcome::missing ? lease_record{} : a.record, sent.at, now);
  if (sent.verb == lease_verb::get) return;
  if (!names_this_node()) return try_later(now);
  if (abstains_until_ > sent.at) return; // It was released while this renewal was in flight.
  term_ = a.record.term;
  until_ = sent.at + retry_period() + renew_deadline() + last_attempt_time();
  // A node that has seen the Lease missing takes it over early if it is deleted again before the next read.
  if (sent.verb == lease_verb::create && expires_ != base::time_point()) doubted_until_ = now + duration_;
  if (now >= doubted_until_) expires_ = sent.at + surely(duration_);
  due_ = sent.at + retry_period();
  pause_ = first_pause();
}

// The identity alone is not enough, because anybody can write it into the Lease.
bool lease_client::is_own(lease_record const& r) const {
  return r.holder == identity_ && r.term != 0 && (r.term == won_term_ || r.term == attempted_term_);
}

void lease_client::observe(lease_record const& r, base::time_point sent_at, base::time_point now) {
  if (!seen_ || r.holder != seen_->holder || r.term != seen_->term)
    renewed_after_ = {};
  else if (r.renewal != seen_->renewal)
    renewed_after_ = seen_after_;
  seen_after_ = sent_at;
  if (!seen_ || own_fields(*seen_) != own_fields(r)) {
    // A renewal writes the holder's true duration over any edit. A copy from the past is no renewal.
    bool const is_renewal = is_held_by_remora(r) && r.term >= highest_term_ &&
                            (!seen_ || r.term != seen_->term || r.renewal != seen_->renewal);
    if (is_renewal) renewed_duration_ = r.duration;
    changed_at_ = now;
    free_at_ = is_free(r, now) ? now : now + at_least(time_to_expire(r));
  }
  highest_term_ = std::max(highest_term_, r.term);
  if (is_own(r)) won_term_ = r.term;
  if (!is_own(r) || r.term != term_) term_ = 0;
  seen_ = r;
}

// A remora node goes by its own setting, whatever an edit has put into the Lease, and all nodes have the same setting.
base::duration lease_client::time_to_expire(lease_record const& r) const {
  bool const is_only_foreign =
      !r.holder.empty() && !is_held_by_remora(r) && r.term == 0 && highest_term_ == 0;
  return is_only_foreign && r.duration > base::duration()
             ? r.duration
             : std::max({r.duration, renewed_duration_, duration_});
}

bool lease_client::is_free(lease_record const& r, base::time_point now) const {
  // No rival can have taken it while this node's last renewal is valid, so this node repairs what was cleared or deleted.
  if (now < until_ && r.term <= won_term_ && (r.holder.empty() || r.holder == identity_)) return true;
  // A copy from the past says nothing about the present holder.
  if (r.term < highest_term_) return false;
  return r.is_released || is_own(r);
}

void lease_client::try_later(base::time_point now) {
  bool const is_last_attempt = term_ != 0 && now >= until_ - last_attempt_time();
  must_read_ = true;
  due_ = before_last_attempt(now + (is_last_attempt ? first_pause() : pause_), now);
  pause_ = std::min(2 * pause_, retry_period());
}

void lease_client::release(base::time_point now) {
  term_ = 0;
  until_ = {};
  abstains_until_ = now + retry_period(); // A successor gets the first try.
  due_ = now;
}

void lease_client::poll_soon(base::time_point now) {
  pause_ = retry_period() / 128;
  due_ = now;
}

base::time_point lease_client::next_deadline() const {
  auto const at = sent_ ? sent_->until : next_request_at();
  return term_ != 0 ? std::min(at, until_) : at;
}

std::string lease_client::other_holder(base::time_point now) const {
  bool const is_renewed = now < changed_at_ + at_least(duration_);
  return seen_ && is_renewed && seen_->holder != identity_ && is_held_by_remora(*seen_) ? seen_->holder
                                                                                        : std::string();
}

// The margin is for a renewal that was in flight when the holder died.
bool lease_client::other_has_renewed_since(base::time_point since, base::time_point now) const {
  return !other_holder(now).empty() && renewed_after_ > since + last_attempt_time();
}

std::string lease_client::why_no_leader(base::time_point now, base::time_point leaderless_since) const {
  if (!seen_) return problem_;
  auto const seconds = std::chrono::ceil<std::chrono::seconds>(time_to_expire(*seen_)).count();
  if (other_has_renewed_since(leaderless_since, now))
    return fmt::format(
        "{}the {} is held by {}, which still renews it; this node cannot reach that one, and waits "
        "until it can, or has seen no renewal for {} s",
        problem_.empty() ? "" : problem_ + "; ", words_.lease, seen_->holder, seconds);
  if (!problem_.empty())
    return seen_->holder.empty() ? problem_
                                 : fmt::format("{}; its last known holder is {}", problem_, seen_->holder);
  if (names_this_node() || now >= free_at_) return {};
  if (!other_holder(now).empty())
    return fmt::format("the {} is held by {}, {}; this node waits until it has seen no renewal for {} s",
                       words_.lease, seen_->holder,
                       node_of_identity(seen_->holder) == node_of_identity(identity_)
                           ? "an earlier run of this node or another node of its name"
                           : "which has stopped or cannot be reached",
                       seconds);
  if (seen_->holder.empty())
    return fmt::format("the {} is new, or was cleared or deleted, so this node waits {} s in "
                       "case a holder still runs",
                       words_.lease, seconds);
  if (is_held_by_remora(*seen_))
    return fmt::format("the {} is held by {}, which does not renew it; it expires {} s after its last change",
                       words_.lease, seen_->holder, seconds);
  return fmt::format("the {} is held by {}, which is not a remora node; it expires {} s after "
                     "its last change, so stop that program or choose another {}",
                     words_.lease, seen_->holder, seconds, words_.option);
}

std::string describe_problem(lease_answer const& a, lease_words const& words) {
  if (a.problem.empty()) return {};
  return a.outcome == lease_outcome::conflict
             ? fmt::format("another writer changed the {} first: {}", words.lease, a.problem)
             : fmt::format("the {} cannot be used: {}", words.lease, a.problem);
}

} // namespace remora::raft
