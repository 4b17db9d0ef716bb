#include "scope/log.hpp"

#include <algorithm>

namespace remora::scope {

void log::close() {
  if (!is_open()) return;
  auto message = write_.ops(incarnation_, seq_ - count_ + 1, settled_, count_, open_.bytes());
  operations_ += count_;
  bytes_ += message.size();
  ring_.push_back({.last = seq_, .operations = count_, .message = std::move(message)});
  ++end_;
  open_.clear();
  count_ = 0;
  told_ = settled_;
  while (ring_.size() > 1 && (operations_ > limits_.ring_operations_max || bytes_ > limits_.ring_bytes_max)) {
    auto const& oldest = ring_.front();
    operations_ -= oldest.operations;
    bytes_ -= oldest.message.size();
    before_ = oldest.last;
    ring_.pop_front();
  }
}

std::optional<std::uint64_t> log::behind(std::uint64_t seq) const {
  if (seq < before_ || seq > seq_) return std::nullopt;
  auto const found = std::upper_bound(ring_.begin(), ring_.end(), seq,
                                      [](std::uint64_t s, frame const& f) { return s < f.last; });
  return begin() + static_cast<std::uint64_t>(found - ring_.begin());
}

} // namespace remora::scope
