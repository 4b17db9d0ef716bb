// Competes for one Kubernetes Lease, by the rules of client-go's leaderelection package.
//
//  - Every write names the version that it replaces, so the API server lets one of two rivals win.
//  - The holder renews every retry period. It counts from when it sent a renewal, and only until the renew deadline.
//  - Another node takes over when the Lease is released, or when it has seen no change for the whole duration. It measures that
//    on its own clock, and never reads the times in the Lease.
//
// Each acquisition stores a greater term in the Lease, from which tokens are made.
#pragma once

#include "base/time.hpp"
#include "raft/types.hpp"

#include <cstdint>
#include <optional>
#include <string>

namespace remora::raft {

class lease_client {
public:
  lease_client(std::string identity, base::duration duration);

  struct wish {
    bool to_lead = false;
    raft::term least_term = 0;
    raft::term first_term = 0; // For a Lease that has no term yet.
  };
  // The request that is due, if there is one. One is in flight at a time.
  std::optional<lease_request> next(wish const& w, base::time_point now);
  void answered(lease_answer const& a, base::time_point now);
  void release(base::time_point now); // The caller has stopped leading.
  void hurry(base::time_point now);   // The holder is probably releasing it.

  raft::term term() const { return term_; } // It is 0 unless this node holds the Lease.
  base::time_point until() const { return until_; }
  bool names_this_node() const { return seen_ && seen_->holder == identity_; }
  bool is_writing() const { return sent_ && sent_->verb != lease_verb::get; }
  base::time_point next_deadline() const;
  std::string why_no_leader() const;

private:
  struct in_flight {
    std::uint64_t id = 0;
    lease_verb verb{};
    base::time_point at{};
  };

  // These are client-go's proportions: 15, 10 and 2 seconds.
  base::duration renew_deadline() const { return duration_ * 2 / 3; }
  base::duration retry_period() const { return duration_ * 2 / 15; }
  base::duration request_timeout() const { return renew_deadline() / 2; }
  std::optional<lease_request> decide(wish const& w, base::time_point now) const;
  lease_request write(std::string holder, raft::term t) const;
  void observe(lease_record const& r, base::time_point now);
  void try_later(base::time_point now);

  std::string identity_;
  base::duration duration_;
  std::optional<lease_record> seen_;
  base::time_point changed_at_{};
  bool is_missing_ = false;
  bool must_read_ = true;
  raft::term term_ = 0;
  base::time_point until_{};
  base::time_point abstains_until_{};
  std::optional<in_flight> sent_;
  std::uint64_t last_id_ = 0;
  base::time_point due_{};
  base::duration pause_;
  std::string problem_;
};

} // namespace remora::raft
