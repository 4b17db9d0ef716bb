#include "io/inbox.hpp"

#include <utility>

namespace remora::io {

bool inbox::is_full(std::function<void()> on_room) {
  std::lock_guard const hold(lock_);
  if (items_.size() < items_max && bytes_ < bytes_max) return false;
  on_room_ = std::move(on_room);
  return true;
}

bool inbox::is_closed() const {
  std::lock_guard const hold(lock_);
  return closed_;
}

void inbox::push(item next) {
  std::lock_guard const hold(lock_);
  bytes_ += next.envelope.size();
  items_.push_back(std::move(next));
  update_descriptor();
}

void inbox::close() {
  std::lock_guard const hold(lock_);
  closed_ = true;
  update_descriptor();
}

std::optional<inbox::item> inbox::pop() {
  std::unique_lock hold(lock_);
  if (items_.empty()) return std::nullopt;
  auto first = std::move(items_.front());
  items_.pop_front();
  bytes_ -= first.envelope.size();
  update_descriptor();
  if (on_room_ && items_.size() <= items_max / 2 && bytes_ <= bytes_max / 2) {
    auto const tell = std::exchange(on_room_, {});
    hold.unlock();
    tell();
  }
  return first;
}

void inbox::update_descriptor() {
  bool const wanted = closed_ || !items_.empty();
  if (std::exchange(signalled_, wanted) == wanted) return;
  if (wanted)
    ready_.raise();
  else
    ready_.lower();
}

} // namespace remora::io
