// The queue behind a remora::sender. Any thread fills it, and a process of the node forwards what it holds.
#pragma once

#include "io/sender.hpp"
#include "node/process.hpp"

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>

namespace remora::io {

class send_queue : public std::enable_shared_from_this<send_queue> {
public:
  struct item {
    sender::address to;
    etf::term message;
  };
  // None of these is called after close().
  struct node_access {
    std::function<bool()> is_node_thread;
    std::function<void(node::body)> spawn; // It is called on any thread.
    std::function<node::self()> owner;     // The process that the messages come from.
  };

  send_queue(node_access node, std::size_t outbox_bytes_max)
      : node_(std::move(node)), outbox_bytes_max_(outbox_bytes_max) {}

  sender::status push(item next, std::stop_token const& stop, base::duration timeout);
  std::deque<item> close(); // Returns what was accepted and not yet sent.
  void flush_and_close();   // On the node's thread.

private:
  node::task<> forward(node::self me);
  std::optional<sender::address> next_address();
  std::optional<item> pop();
  void send(item const& next) const;

  node_access node_;
  std::size_t outbox_bytes_max_;
  std::mutex lock_; // It guards all that follows.
  std::condition_variable_any has_room_;
  std::deque<item> items_;
  std::size_t bytes_ = 0;
  bool is_forwarding_ = false;
  bool is_closed_ = false;
};

} // namespace remora::io
