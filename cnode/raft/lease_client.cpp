#include "raft/lease_client.hpp"

#include "raft/quorum.hpp"

#include <algorithm>
#include <utility>

namespace remora::raft {

lease_client::lease_client(std::string identity, base::duration duration)
    : identity_(std::move(identity)), duration_(duration), pause_(retry_period()) {}

std::optional<lease_request> lease_client::next(wish const& w, base::time_point now) {
  if (sent_ && now >= sent_->at + request_timeout())
    answered({.id = sent_->id, .problem = "the API server did not answer in time"}, now);
  if (term_ != 0 && now >= until_) term_ = 0;
  if (sent_ || now < due_) return std::nullopt;
  auto request = must_read_ ? std::optional(lease_request{}) : decide(w, now);
  if (!request) {
    try_later(now);
    return std::nullopt;
  }
  request->id = ++last_id_;
  request->timeout = request_timeout();
  sent_ = in_flight{.id = request->id, .verb = request->verb, .at = now};
  return request;
}

std::optional<lease_request> lease_client::decide(wish const& w, base::time_point now) const {
  if (term_ != 0) return write(identity_, term_);
  bool const wants = w.to_lead && now >= abstains_until_;
  if (!wants) return names_this_node() && !is_missing_ ? std::optional(write({}, seen_->term)) : std::nullopt;
  // The holder of a Lease that was deleted does not know that yet, so it gets its time too.
  bool const is_free =
      !seen_ || seen_->holder.empty() || names_this_node() || now >= changed_at_ + at_least(seen_->duration);
  if (!is_free) return std::nullopt;
  auto const last = seen_ ? seen_->term : 0;
  return write(identity_, std::max({last + 1, w.least_term, is_missing_ || last == 0 ? w.first_term : 0}));
}

lease_request lease_client::write(std::string holder, raft::term t) const {
  auto record = is_missing_ ? lease_record{} : *seen_;
  bool const acquires = record.term != t;
  record.holder = std::move(holder);
  record.term = t;
  record.duration = duration_;
  return {.verb = is_missing_ ? lease_verb::create : lease_verb::update,
          .record = std::move(record),
          .acquires = acquires};
}

void lease_client::answered(lease_answer const& a, base::time_point now) {
  if (!sent_ || sent_->id != a.id) return;
  auto const sent = *std::exchange(sent_, std::nullopt);
  problem_ = a.problem;
  if (a.outcome == lease_outcome::failed) return try_later(now);
  due_ = now;
  must_read_ = a.outcome == lease_outcome::conflict;
  if (a.outcome == lease_outcome::conflict) return;
  if (a.outcome == lease_outcome::missing) {
    if (!std::exchange(is_missing_, true)) changed_at_ = now;
    term_ = 0;
    return;
  }
  observe(a.record, now);
  if (sent.verb == lease_verb::get) return;
  if (!names_this_node()) return try_later(now);
  if (abstains_until_ > sent.at) return; // It was released while this renewal was in flight.
  term_ = a.record.term;
  until_ = sent.at + renew_deadline();
  due_ = sent.at + retry_period();
}

void lease_client::observe(lease_record const& r, base::time_point now) {
  if (!seen_ || seen_->version != r.version || is_missing_) changed_at_ = now;
  is_missing_ = false;
  seen_ = r;
  if (r.holder != identity_ || r.term != term_) term_ = 0;
}

void lease_client::try_later(base::time_point now) {
  must_read_ = true;
  due_ = now + pause_;
  pause_ = std::min(2 * pause_, retry_period());
}

void lease_client::release(base::time_point now) {
  term_ = 0;
  abstains_until_ = now + retry_period(); // A successor gets the first try.
  due_ = now;
}

void lease_client::hurry(base::time_point now) {
  pause_ = retry_period() / 128;
  due_ = now;
}

base::time_point lease_client::next_deadline() const {
  auto const at = sent_ ? sent_->at + request_timeout() : due_;
  return term_ != 0 ? std::min(at, until_) : at;
}

std::string lease_client::why_no_leader() const {
  if (!problem_.empty()) return "the Kubernetes Lease cannot be used: " + problem_;
  if (!seen_ || seen_->holder.empty() || names_this_node()) return {};
  return "the Kubernetes Lease is held by " + seen_->holder + ", which this node cannot reach";
}

} // namespace remora::raft
