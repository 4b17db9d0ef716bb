#include "raft/lease_client.hpp"

#include "raft/quorum.hpp"

#include <algorithm>
#include <tuple>
#include <utility>

namespace remora::raft {

namespace {

// A label or another annotation changes only the version, and must not keep a dead holder's Lease alive.
auto own_fields(lease_record const& r) {
  return std::tie(r.holder, r.term, r.duration, r.renewal, r.is_released);
}

} // namespace

lease_client::lease_client(std::string identity, base::duration duration)
    : identity_(std::move(identity)), duration_(duration), pause_(retry_period()) {}

std::optional<lease_request> lease_client::next(intent const& wanted, base::time_point now) {
  if (sent_ && now >= sent_->until)
    answered({.id = sent_->id, .problem = "the API server did not answer in time"}, now);
  if (term_ != 0 && now >= until_) term_ = 0;
  if (sent_ || now < std::max(due_, throttled_until_)) return std::nullopt;
  auto request = must_read_ ? std::optional(lease_request{}) : decide(wanted, now);
  if (!request) {
    try_later(now);
    return std::nullopt;
  }
  if (request->acquires) {
    attempted_term_ = request->record.term;
    replaced_term_ = seen_.value_or(lease_record{}).term;
  }
  sent_ = in_flight{.id = ++last_id_,
                    .verb = request->verb,
                    .at = now,
                    .until = before_last_attempt(now + renew_deadline() / 2, now)};
  request->id = sent_->id;
  request->timeout = sent_->until - now;
  return request;
}

// Neither a pause nor a request that hangs may keep the holder from its last attempt.
base::time_point lease_client::before_last_attempt(base::time_point wanted, base::time_point now) const {
  auto const last_attempt = until_ - last_attempt_time();
  return term_ != 0 && now < last_attempt ? std::min(wanted, last_attempt) : wanted;
}

std::optional<lease_request> lease_client::decide(intent const& wanted, base::time_point now) const {
  if (term_ != 0) return write(identity_, term_);
  if (!wanted.to_lead || now < abstains_until_)
    return names_this_node() ? std::optional(write({}, won_term_)) : std::nullopt;
  if (now < free_at_) return std::nullopt;
  return write(identity_, std::max(highest_term_ + 1, wanted.least_term));
}

lease_request lease_client::write(std::string holder, raft::term t) const {
  auto record = seen_.value_or(lease_record{});
  auto const verb = record.version.empty() ? lease_verb::create : lease_verb::update;
  bool const acquires = record.term != t;
  record.is_released = holder.empty();
  record.holder = std::move(holder);
  record.term = t;
  record.duration = duration_;
  return {.verb = verb, .record = std::move(record), .acquires = acquires};
}

void lease_client::answered(lease_answer const& a, base::time_point now) {
  if (!sent_ || sent_->id != a.id) return;
  auto const sent = *std::exchange(sent_, std::nullopt);
  problem_ = a.problem;
  if (a.outcome == lease_outcome::conflict) attempted_term_ = 0;
  if (a.outcome == lease_outcome::failed || a.outcome == lease_outcome::conflict) {
    throttled_until_ = now + std::min(a.retry_after, 4 * duration_);
    return try_later(now);
  }
  due_ = now;
  must_read_ = false;
  observe(a.outcome == lease_outcome::missing ? lease_record{} : a.record, now);
  if (sent.verb == lease_verb::get) return;
  if (!names_this_node()) return try_later(now);
  if (abstains_until_ > sent.at) return; // It was released while this renewal was in flight.
  term_ = a.record.term;
  until_ = sent.at + retry_period() + renew_deadline() + last_attempt_time();
  due_ = sent.at + retry_period();
  pause_ = first_pause();
}

// The identity alone is not enough, because anybody can write it into the Lease.
bool lease_client::is_own(lease_record const& r) const {
  return r.holder == identity_ && r.term != 0 && (r.term == won_term_ || r.term == attempted_term_);
}

void lease_client::observe(lease_record const& r, base::time_point now) {
  if (!seen_ || own_fields(*seen_) != own_fields(r)) {
    longest_duration_ = r.term > highest_term_ ? r.duration : std::max(longest_duration_, r.duration);
    // Whoever emptied the holder may have changed the duration too.
    bool const is_known = !r.holder.empty() && longest_duration_ > base::duration();
    auto const wait = is_known ? longest_duration_ : std::max(longest_duration_, duration_);
    free_at_ = is_free(r, now) ? now : now + at_least(wait);
  }
  highest_term_ = std::max(highest_term_, r.term);
  if (is_own(r)) won_term_ = r.term;
  if (!is_own(r) || r.term != term_) term_ = 0;
  seen_ = r;
}

bool lease_client::is_free(lease_record const& r, base::time_point now) const {
  // No rival can have taken it while this node's last renewal is valid, so this node repairs what was cleared or deleted.
  if (now < until_ && r.term <= won_term_ && (r.holder.empty() || r.holder == identity_)) return true;
  // A copy from the past says nothing about the present holder.
  if (r.term < highest_term_) return false;
  bool const was_never_held = r.holder.empty() && r.term == 0;
  return was_never_held || r.is_released || is_own(r);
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
  auto const at = sent_ ? sent_->until : std::max(due_, throttled_until_);
  return term_ != 0 ? std::min(at, until_) : at;
}

std::string lease_client::other_holder(base::time_point now) const {
  return seen_ && seen_->holder != identity_ && now < free_at_ ? seen_->holder : std::string();
}

std::string lease_client::why_no_leader() const {
  if (!problem_.empty()) return "the Kubernetes Lease cannot be used: " + problem_;
  if (!seen_ || names_this_node()) return {};
  if (!seen_->holder.empty())
    return "the Kubernetes Lease is held by " + seen_->holder + ", which this node is not connected to";
  if (seen_->is_released || highest_term_ == 0) return {};
  return "the Kubernetes Lease was cleared or deleted, so this node waits until its last holder's time is "
         "over";
}

} // namespace remora::raft
