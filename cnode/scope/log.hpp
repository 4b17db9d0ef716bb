// What this owner did, as others are told it: operations are written once, into the message that all followers get, and
// the last messages are kept in a ring. A follower is a number in that ring; one that is slow needs no queue, and one
// that comes back within the ring gets the messages that it has missed, as they are.
//
//   log.operation([&](etf::builder& b) { write_unname(b, key, reason::ended); });
//   if (log.is_open()) log.close();                 what was written becomes a message
//   for (auto n = from; n < log.end(); ++n) send(log.at(n).message);
#pragma once

#include "scope/messages.hpp"
#include "scope/types.hpp"

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>

namespace remora::scope {

class log {
public:
  struct frame {
    std::uint64_t last = 0; // operation in it, or before it where there is none
    std::size_t operations = 0;
    etf::term message;
  };

  log(writer write, scope::limits const& limits, std::uint64_t incarnation)
      : write_(std::move(write)), limits_(limits), incarnation_(incarnation) {}

  std::uint64_t incarnation() const { return incarnation_; }
  std::uint64_t seq() const { return seq_; }         // of the last operation
  std::uint64_t settled() const { return settled_; } // claims up to there are confirmed, or dropped

  template <class Write>
  std::uint64_t operation(Write const& write) {
    write(open_);
    ++count_;
    ++seq_;
    if (open_.size() >= limits_.message_bytes_full) close();
    return seq_;
  }
  // Only ever further; a message carries what it is when it is closed. So operations of one message may be settled
  // by it, and must be before the next.
  void settle(std::uint64_t seq) { settled_ = std::max(settled_, seq); }

  bool is_open() const { return count_ > 0 || settled_ > told_; }
  std::size_t operations_open() const { return count_; }
  void close();

  // The numbers of the messages that are kept: from begin() to before end().
  std::uint64_t begin() const { return end_ - ring_.size(); }
  std::uint64_t end() const { return end_; }
  frame const& at(std::uint64_t number) const { return ring_[number - begin()]; }
  // The first that has something new for who has all up to `seq`; none: it is not kept any more, or never was there.
  std::optional<std::uint64_t> behind(std::uint64_t seq) const;

private:
  writer write_;
  scope::limits limits_;
  std::uint64_t incarnation_;
  std::uint64_t seq_ = 0;
  std::uint64_t settled_ = 0;
  std::uint64_t told_ = 0; // of settled_

  etf::builder open_;
  std::size_t count_ = 0;

  std::deque<frame> ring_;
  std::uint64_t end_ = 0;
  std::uint64_t before_ = 0; // the last operation that is not kept
  std::size_t operations_ = 0;
  std::size_t bytes_ = 0;
};

} // namespace remora::scope
