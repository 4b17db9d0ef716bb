// One connection to a peer, from the first handshake byte to the last tick: bytes in, events out, and an
// outbox that the driver empties. Pure: it reads no socket and no clock.
//
//   conn.input_room() / conn.received(n, now)      what was read from the socket
//   while (auto e = conn.next(now)) ...            events, one at a time
//   conn.out().gather() / conn.written(n, now)     what to write
//   conn.wake(now) at conn.next_deadline()
//
// After a closed event nothing else comes. An event's views live until the next call of next().
#pragma once

#include "base/time.hpp"
#include "dist/failure_cause.hpp"
#include "dist/handshake.hpp"
#include "dist/inbound.hpp"
#include "dist/outbox.hpp"

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <variant>

namespace remora::dist {

inline constexpr std::int64_t tick_seconds_max =
    100'000'000; // Three years, which still fit into a time point.

struct connection_limits {
  inbound_limits in;
  outbox_limits out;
  base::duration tick_time =
      std::chrono::seconds(60); // silence for so long ends it; a tick leaves each quarter
  // Until a change has reached all nodes, ticks follow the shorter of the two times, and the timeout the longer one.
  base::duration earlier_tick_time{};
  base::time_point tick_transition_ends{};
  // The peer's tick time may be far shorter. So ticks also answer its data, and leave often while it is not read.
  bool suits_any_tick_time = false;
};

class connection {
public:
  connection(handshake machine, connection_limits limits, base::time_point now);

  struct closed { // the peer's or the world's fault; reason is OTP's word where it has one, else a sentence
    std::string reason;
    std::string detail;
    std::string_view word{}; // where the reason is a sentence: the same in one word
    failure_cause cause{};
  };
  using event = std::variant<handshake::named, handshake::lost_race, handshake::challenged,
                             handshake::authenticated, handshake::up, signal, closed>;

  std::span<std::uint8_t> input_room();
  void received(std::size_t count, base::time_point now);
  std::optional<event> next(base::time_point now);
  std::optional<event> wake(base::time_point now);
  std::optional<base::time_point> next_deadline() const;

  // Answers to handshake::named, handshake::challenged and handshake::authenticated.
  void decide(status answer, base::time_point now, std::string given_name = {},
              std::uint32_t given_creation = 0);
  void answer(base::time_point now);
  void use_cookie(std::string cookie) { handshake_.use_cookie(std::move(cookie)); }
  void take_tick_times(connection_limits const& from, base::time_point now);
  bool challenged() const { return handshake_.challenged_us(); }
  bool awaits_ack() const { return handshake_.awaits_ack(); }
  handshake::up proceed(base::time_point now);
  void refuse_name();
  std::optional<std::uint32_t> outstanding() const { return handshake_.outstanding(); }

  outbox& out() { return out_; }
  outbox const& out() const { return out_; }
  void written(std::size_t count) { out_.written(count); }

  // Reading stops while a local consumer is full; silence does not count then.
  void pause();
  void resume(base::time_point now);
  bool paused() const { return paused_; }

  bool connected() const { return inbound_.has_value(); }
  std::size_t fragmented_bytes() const { return inbound_ ? inbound_->fragmented_bytes() : 0; }
  bool initiator() const { return handshake_.initiator(); }
  std::string const& peer() const { return handshake_.peer(); }
  std::uint64_t flags() const { return flags_; }

private:
  std::optional<event> next_handshake(base::time_point now);
  std::optional<event> next_frame();
  event close(std::string reason, std::string detail = {}, std::string_view word = {},
              failure_cause cause = {});
  void flush_handshake();
  void answer_with_tick();
  base::duration tick_period(base::time_point now) const;
  base::time_point silent_until() const;
  void opened(std::uint64_t negotiated, base::time_point now);
  base::bytes_view unread() const { return input_.view().subspan(read_); }
  void consume(std::size_t count);

  connection_limits limits_;
  handshake handshake_;
  std::optional<inbound> inbound_; // once connected
  outbox out_;
  base::buffer input_;
  std::size_t read_ = 0; // of input_
  std::size_t want_;     // how much room to offer
  std::uint64_t flags_ = 0;
  bool closed_ = false;
  bool paused_ = false;
  base::time_point last_received_;
  base::time_point next_tick_;
  std::uint64_t accepted_at_tick_ = 0; // what the outbox had accepted at the last look
  base::time_point unanswered_since_;  // The first frame after our last write came then.
  std::uint64_t accepted_at_frame_ = 0;
};

} // namespace remora::dist
