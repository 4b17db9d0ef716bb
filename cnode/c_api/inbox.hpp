// Messages on their way from the node's thread to the threads that call remora_receive.
#pragma once

#include "c_api/waiting.hpp"
#include "etf/term.hpp"
#include "os/facilities.hpp"

#include <deque>
#include <functional>
#include <mutex>
#include <optional>

namespace remora::c_api {

class inbox {
public:
  struct item {
    etf::term message;
    etf::term sender; // It is [] where the signal names none.
    bool is_sent_to_name;
    etf::atom own_name; // The receiver's registered name.
    bool is_local;      // It comes from this node, so an exit or 'DOWN' in it is genuine.
  };
  static constexpr std::size_t items_max = 4096;
  static constexpr std::size_t bytes_max = 8U << 20U;

  inbox() = default; // Throws std::system_error without a free descriptor.

  // For the node's thread. If it is full, the sender waits until pop() has emptied half of it and calls `on_room`.
  bool is_full(std::function<void()> on_room);
  void push(item next); // It wakes no thread, so announce() has to follow.
  void announce();
  void close();

  int descriptor(); // It is readable while there are items, and after close().
  bool is_closed() const;
  // It is a cancellation point, and throws timed_out. After close() it returns the remaining items, and then nothing.
  std::optional<item> pop(deadline until);

private:
  using lock = std::unique_lock<std::mutex>;
  void await_bell(lock& hold, deadline until);
  void announce_and_unlock(lock& hold);
  bool is_ready() const { return is_closed_ || !items_.empty(); }

  // A thread that is woken under the lock often preempts its holder, and has to sleep again. So the bell is raised outside
  // of it, and may wake a thread in vain. The program's own descriptor must be exact.
  os::pollable_flag bell_;
  os::pollable_flag ready_;
  mutable std::mutex lock_; // It guards all that follows.
  std::function<void()> on_room_;
  std::deque<item> items_;
  std::size_t bytes_ = 0;
  std::size_t waiting_threads_ = 0;
  bool is_closed_ = false;
  bool is_bell_raised_ = false;
  bool is_ready_raised_ = false;
  bool is_polled_ = false; // The program has asked for the descriptor.
};

} // namespace remora::c_api
