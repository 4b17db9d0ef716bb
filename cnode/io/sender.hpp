// Sends messages from any thread, in order and with backpressure. runtime::make_sender() makes one.
//
//   std::jthread producer([out = service.make_sender(me), to = *request->as_pid()](std::stop_token stop) {
//     for (int n = 0; out.send(to, etf::make(n), stop) == sender::status::accepted;) ++n;
//   });
#pragma once

#include "base/time.hpp"
#include "etf/destination.hpp"

#include <cstdint>
#include <memory>
#include <stop_token>
#include <thread>
#include <variant>

namespace remora {

namespace io {
class send_queue;
}

// Copies share one queue, so a slow receiver delays all that follows it there. A sender may outlive its runtime.
class sender {
public:
  enum class status : std::uint8_t {
    accepted, // As with Erlang's `!`, it arrives unless the receiver or its connection is lost.
    full,     // It was not sent, and a later attempt may succeed.
    closed,   // It was not sent, because the owner or the node has ended, or a stop was requested.
  };
  using address = std::variant<etf::destination, etf::reference>; // The reference is an alias.

  // The queue is full from either limit on. Until then it accepts a message of any size.
  static constexpr std::size_t messages_max = 4096;
  static constexpr std::size_t bytes_max = 256U << 10U;

  explicit sender(std::shared_ptr<io::send_queue> queue) : queue_(std::move(queue)) {}

  // Both wait while the queue is full, except on the node's own thread. They throw etf::invalid_term for a message
  // that cannot be sent. Pass the token of a std::jthread, so that joining that thread cannot deadlock.
  // The node's thread waits during that join, so let the thread's other waits end on the token too.
  [[nodiscard]] status send(address to, etf::term message, std::stop_token const& stop) const;
  [[nodiscard]] status send(address to, etf::term message, base::duration timeout) const;

private:
  std::shared_ptr<io::send_queue> queue_;
};

} // namespace remora
