// Messages that the program has sent without waiting for the node's thread.
//
// Only a send that can neither fail nor wait is queued: its peer is connected, and was not behind in reading at the last
// send. Any other is a call on the node (call.hpp). Each such call begins with forward(), which keeps a thread's order.
#pragma once

#include "c_api/peers.hpp"
#include "io/sender.hpp"
#include "os/facilities.hpp"

#include <mutex>
#include <set>
#include <vector>

namespace remora::c_api {

class queued_sends {
public:
  struct item {
    sender::address to;
    etf::term message;
    etf::atom const& peer() const;
  };

  queued_sends(peers& connections, dist::outbox_limits const& limits);

  bool try_push(item& next); // For any thread. It moves from the item only if it returns true.

  // The rest is for the node's thread. When the bell is readable, it must call answer_bell().
  void start(node::core& node, node::process& program);
  int bell() const { return bell_.descriptor(); }
  void answer_bell();
  void forward();
  node::send_status send_now(item const& next);
  void forward_and_close();

private:
  static std::size_t cost_of(item const& next);
  node::send_status send(item const& next);
  void forget(etf::atom const& peer);

  peers& peers_;
  std::size_t const outbox_room_;
  std::optional<node::self> program_; // It is empty before the start and after the close.
  std::vector<item> forwarding_;
  os::pollable_flag bell_;
  std::mutex lock_; // It guards all that follows.
  std::set<etf::atom> ready_peers_;
  std::vector<item> items_;
  std::size_t bytes_ = 0; // It includes what is being forwarded.
  bool is_bell_raised_ = false;
};

} // namespace remora::c_api
