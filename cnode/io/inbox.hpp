// Messages on their way from the node's thread to other threads, with a descriptor that can be polled.
#pragma once

#include "etf/term.hpp"

#include <chrono>
#include <condition_variable>
#include <deque>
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

  inbox(); // Throws std::system_error without a free descriptor.
  inbox(inbox const&) = delete;
  inbox& operator=(inbox const&) = delete;
  ~inbox();

  int descriptor() const { return event_; } // Readable while pop() would not wait.
  bool is_full() const;                     // The sender then waits before it pushes more.
  bool is_closed() const;
  void push(item next);
  void close();
  // Empty after the timeout, or when it is closed and nothing is left.
  std::optional<item> pop(std::optional<std::chrono::milliseconds> timeout);

private:
  void update_descriptor();

  int event_;
  mutable std::mutex lock_; // of all that follows
  std::condition_variable changed_;
  std::deque<item> items_;
  std::size_t bytes_ = 0;
  bool closed_ = false;
  bool signalled_ = false;
};

} // namespace remora::io
