// Another companion in a scope: what it has of our log, and what we have of its.
#pragma once

#include "scope/core.hpp"

#include <deque>
#include <optional>

namespace remora::scope {

struct core::peer {
  enum class link : std::uint8_t {
    gone,    // not connected
    asked,   // connected; whether it takes part is not known yet
    follows, // it follows our log
    absent,  // connected, and has no such scope
    refused, // connected, and not heard: it said what cannot be
  };
  // One of its claims, that no reader sees yet.
  struct waiting {
    place at;
    std::uint64_t stamp;
    std::uint64_t seq;
  };
  struct sweeping { // entries that it has not mentioned go
    place from = 0;
    bucket_set of;
    reason why = reason::dropped;
    spared stays = spared::nothing;
  };

  owner_id id = 0;
  etf::atom node;
  link state = link::gone;

  // Our log: numbers of messages in its ring.
  std::uint64_t next = 0;  // that it gets next
  std::uint64_t heard = 0; // the first that it has not acknowledged
  std::uint64_t sent = 0;  // the last operation that it was sent
  std::uint64_t judged = 0;
  std::uint32_t session_there = 0; // in which it asked
  base::time_point met{};          // its connection came up
  bool passed_over = false;        // it said nothing for claim_wait
  std::optional<have> early{};     // it asked before this owner was restored, or restamped
  std::optional<want> wants{};     // a part, when it has been sent all operations

  // Its log.
  std::uint32_t session = 0;
  bool open = false;                          // it has answered in this session
  std::optional<base::time_point> retry_at{}; // Without an answer by then, the request is sent again.
  base::duration retry_backoff{};
  base::time_point asked_at{};           // Retries do not move it.
  std::vector<etf::atom> unmet_owners{}; // Its answer has named these, and they are not connected.
  base::time_point owners_named_at{};
  etf::atom vm{};
  std::uint64_t incarnation = 0;
  std::uint64_t seq = 0;
  std::uint64_t settled = 0;
  std::uint64_t target = 0; // it was there when it answered: before that, nothing is judged
  held_entries entries{};
  std::deque<waiting> claims{};
  std::optional<bucket_set> fetching{}; // buckets that differ, while their entries come
  std::uint32_t fetch = 0;              // the number of the last question for them
  bucket_set fetched{};                 // those of them that have any there
  std::optional<sweeping> sweep{};
  bool asks_again = false;                 // .. and then it is asked for its log
  bool marked = false;                     // readers know that it cannot be reached
  std::optional<base::time_point> until{}; // its grace period ends
  bool prolonged = false;
  std::optional<base::time_point> ask_vm_at{}; // It is set while names stay on the word of its VM.
  std::size_t unacknowledged = 0;              // messages
  std::optional<base::time_point> ack_at{};

  bool caught_up() const { return open && seq >= target; }
  bool connected() const { return state != link::gone; }
  bool takes_part() const { return state == link::asked || state == link::follows; }
};

} // namespace remora::scope
