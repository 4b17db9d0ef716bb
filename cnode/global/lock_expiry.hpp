// Frees the `global` lock of this node when the locker of another node has left it behind.
//
// OTP's locker locks the greatest node first, and later unlocks the nodes that it knows by then (global.erl,
// lock_nodes_safely/3). If that node reconnected in between, it stays locked, and a locked node never joins.
//
//  - The lock of a node that is not a member expires. That is safe for a locker that is only slow: when it asks to join, our own
//    locker takes the same lock again.
//  - A member is asked whether its locker holds the lock there too, as it does while it is at work.
#pragma once

#include "global/state.hpp"

#include <cstdint>
#include <map>
#include <optional>

namespace remora::global {

class lock_expiry {
public:
  explicit lock_expiry(state& s) : s_(s) {}

  void update(); // After every event.
  bool heard(etf::view message);
  std::optional<base::time_point> next_deadline() const { return deadline_; }

private:
  void ask(etf::pid const& locker);
  void release(etf::pid const& locker);

  state& s_;
  etf::term requester_; // Of the lock that the deadline is for.
  std::optional<base::time_point> deadline_;
  std::map<std::uint64_t, etf::pid> asked_; // By the tag of the call.
};

} // namespace remora::global
