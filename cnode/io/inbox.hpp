// Messages on their way from the node's thread to other threads, with a descriptor that can be polled.
#pragma once

#include "etf/term.hpp"
#include "os/facilities.hpp"

#include <deque>
#include <functional>
#include <mutex>
#include <optional>

namespace remora::io {

class inbox {
public:
  struct item {
    etf::term envelope;
    etf::atom own_name; // The receiver's registered name.
    bool is_local;      // It comes from this node, so an exit or 'DOWN' in it is genuine.
  };
  static constexpr std::size_t items_max = 4096;
  static constexpr std::size_t bytes_max = 8U << 20U;

  inbox() = default; // Throws std::system_error without a free descriptor.

  int descriptor() const {
    return ready_.descriptor();
  } // Readable while it has items, and once it is closed.
  // If it is full, the sender waits until pop() has emptied half of it and calls `on_room`.
  bool is_full(std::function<void()> on_room);
  bool is_closed() const;
  void push(item next);
  void close();
  std::optional<item> pop();

private:
  void update_descriptor();

  os::pollable_flag ready_;
  mutable std::mutex lock_; // of all that follows
  std::function<void()> on_room_;
  std::deque<item> items_;
  std::size_t bytes_ = 0;
  bool closed_ = false;
  bool signalled_ = false;
};

} // namespace remora::io
