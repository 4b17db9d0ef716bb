// Competes for one Kubernetes Lease, by the rules of client-go's leaderelection package. A row in PostgreSQL
// follows the same rules (hosts/postgres_lease.hpp).
//
//  - Every write names the version that it replaces, so the API server lets one of two rivals win.
//  - The holder renews every retry period, and outlasts an outage of the renew deadline. It counts from when it sent a renewal.
//  - Another node takes over when it has seen no change of the Lease's own fields for the whole duration. It measures that on its
//    own clock, and never interprets the times in the Lease.
//
// It is stricter than client-go in one point: only the holder's own release skips the wait. After any other edit, a deletion or
// a restore, the holder may still be running. A node that starts cannot tell a deleted Lease from one that never existed,
// so it waits for that too.
//
// Each acquisition stores a greater term in the Lease, from which tokens are made.
#pragma once

#include "base/time.hpp"
#include "raft/types.hpp"

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace remora::raft {

// Nodes that are not connected may share a name, so the identity has the instance too.
std::string lease_identity(std::string const& node, std::uint64_t instance);
std::string_view node_of_identity(std::string_view identity);

class lease_client {
public:
  lease_client(std::string identity, base::duration duration, lease_words words = {});

  struct intent {
    bool to_lead = false;
    raft::term least_term = 0;
    std::optional<std::vector<std::uint64_t>>
        silent_sessions{}; // The holder writes a change of these at once.
    bool has_horizon = false;
    std::optional<base::duration> reads_every{};
  };
  // The request that is due, if there is one. One is in flight at a time.
  std::optional<lease_request> next(intent const& wanted, base::time_point now);
  void answered(lease_answer const& a, base::time_point now);
  std::optional<base::time_point> sent_at(std::uint64_t id) const; // Only the request in flight has one.
  void release(base::time_point now);                              // The caller has stopped leading.
  void poll_soon(base::time_point now);                            // The holder is probably releasing it.

  raft::term term() const { return term_; } // It is 0 unless this node holds the Lease.
  base::time_point until() const { return until_; }
  base::time_point expires() const { return expires_; } // No other node takes it over before.
  std::optional<lease_record> const& seen() const { return seen_; }
  raft::term replaced_term() const { return replaced_term_; } // The Lease had it before this node's.
  // A holder may have recreated a missing Lease between two reads. It notices a second deletion only at its next renewal.
  base::duration predecessor_may_lead_for() const {
    return replaced_term_ == 0 ? retry_period() : base::duration();
  }
  bool names_this_node() const { return seen_ && is_own(*seen_); }
  bool is_writing() const { return sent_ && sent_->verb != lease_verb::get; }
  std::string other_holder(base::time_point now) const; // It is empty unless a remora node is renewing it.
  bool other_has_renewed_since(base::time_point since, base::time_point now) const;
  base::time_point next_deadline() const;
  std::string why_no_leader(base::time_point now, base::time_point leaderless_since = {}) const;

private:
  struct in_flight {
    std::uint64_t id = 0;
    lease_verb verb{};
    base::time_point at{};
    base::time_point until{};
  };

  // These are client-go's proportions: 15, 10 and 2 seconds.
  base::duration renew_deadline() const { return duration_ * 2 / 3; }
  base::duration retry_period() const { return duration_ * 2 / 15; }
  // The renew deadline counts from the first failure. The holder then makes a last attempt, which has this long.
  base::duration last_attempt_time() const { return retry_period() / 2; }
  base::duration first_pause() const { return retry_period() / 16; }
  base::time_point before_last_attempt(base::time_point wanted, base::time_point now) const;

  std::optional<lease_request> decide(base::time_point now) const;
  lease_request write(std::string holder, raft::term t) const;
  base::time_point next_request_at() const;
  bool is_own(lease_record const& r) const;
  void observe(lease_record const& r, base::time_point sent_at, base::time_point now);
  base::duration time_to_expire(lease_record const& r) const;
  bool is_free(lease_record const& r, base::time_point now) const;
  void try_later(base::time_point now);

  std::string identity_;
  base::duration duration_;
  lease_words words_;

  std::optional<lease_record> seen_; // A missing Lease is seen as a blank one without a version.
  raft::term highest_term_ = 0;
  base::duration renewed_duration_{}; // The Lease had it when a remora node last renewed it.
  base::time_point changed_at_{};
  base::time_point free_at_{};
  base::time_point seen_after_{};    // The request that has found seen_ was sent then.
  base::time_point renewed_after_{}; // The present holder is known to have renewed later than this.

  raft::term term_ = 0;
  raft::term won_term_ = 0;       // It stays after the Lease is lost.
  raft::term attempted_term_ = 0; // The write may have succeeded without an answer.
  raft::term replaced_term_ = 0;
  base::time_point until_{};
  base::time_point expires_{};
  base::time_point doubted_until_{};
  base::time_point abstains_until_{};

  std::optional<in_flight> sent_;
  std::uint64_t last_id_ = 0;
  base::time_point last_sent_at_{};
  intent wanted_;
  std::optional<std::vector<std::uint64_t>> written_sessions_;
  bool must_read_ = true;
  base::time_point due_{};
  base::time_point throttled_until_{};
  base::duration pause_;
  std::string problem_;
};

// It is empty if the request has succeeded.
std::string describe_problem(lease_answer const& a, lease_words const& words = {});

} // namespace remora::raft
