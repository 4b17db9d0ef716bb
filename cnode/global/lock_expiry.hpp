// Frees the `global` lock of this node when the locker of a node that is not a member has left it behind.
//
// OTP's locker locks the greatest node first, and later unlocks the nodes that it knows by then (global.erl,
// lock_nodes_safely/3). If that node reconnected in between, it stays locked, and a locked node never joins. Expiry is safe for
// a locker that is only slow: when it asks to join, our own locker takes the same lock again.
#pragma once

#include "global/state.hpp"

#include <optional>

namespace remora::global {

class lock_expiry {
public:
  explicit lock_expiry(state& s) : s_(s) {}

  void update(); // After every event.
  std::optional<base::time_point> next_deadline() const { return deadline_; }

private:
  bool is_foreign(held_lock const& lock) const;

  state& s_;
  etf::term requester_; // Of the lock that the deadline is for.
  std::optional<base::time_point> deadline_;
};

} // namespace remora::global
