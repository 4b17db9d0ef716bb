// Frees the `global` lock of this node when the locker or the registrar of another node has left it behind.
//
// OTP's locker locks the greatest node first, and later unlocks the nodes that it knows by then (global.erl,
// lock_nodes_safely/3). If that node reconnected in between, it stays locked, and a locked node never joins.
//
//  - The lock of a non-member's locker expires. That is safe for a locker that is only slow: when it asks to join, our own
//    locker takes the same lock again.
//  - Any other lock is freed once the holder's node says that the holder is one of those two processes, and idle.
#pragma once

#include "global/queries.hpp"

#include <optional>

namespace remora::global {

class lock_expiry {
public:
  explicit lock_expiry(state& s) : s_(s) {}

  void update(); // After every event.
  bool heard(etf::view message);
  std::optional<base::time_point> next_deadline() const { return deadline_; }

private:
  void ask(etf::pid const& holder);
  void release(etf::pid const& holder);

  state& s_;
  etf::term requester_; // Of the lock that the deadline is for.
  std::optional<base::time_point> deadline_;
  queries<etf::pid> asked_{s_, rpc_server};
};

} // namespace remora::global
