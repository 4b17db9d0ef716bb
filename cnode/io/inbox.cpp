#include "io/inbox.hpp"

#include <cerrno>
#include <sys/eventfd.h>
#include <system_error>
#include <unistd.h>

namespace remora::io {

inbox::inbox() : event_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  if (event_ < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
}

inbox::~inbox() { ::close(event_); }

bool inbox::is_full() const {
  std::lock_guard const hold(lock_);
  return items_.size() >= items_max || bytes_ >= bytes_max;
}

bool inbox::is_closed() const {
  std::lock_guard const hold(lock_);
  return closed_;
}

void inbox::push(item next) {
  std::unique_lock hold(lock_);
  bytes_ += next.envelope.size();
  items_.push_back(std::move(next));
  update_descriptor();
  hold.unlock();
  changed_.notify_one();
}

void inbox::close() {
  std::lock_guard const hold(lock_);
  closed_ = true;
  update_descriptor();
  changed_.notify_all();
}

std::optional<inbox::item> inbox::pop(std::optional<std::chrono::milliseconds> timeout) {
  std::unique_lock hold(lock_);
  auto const is_ready = [this] { return closed_ || !items_.empty(); };
  if (timeout)
    changed_.wait_for(hold, *timeout, is_ready);
  else
    changed_.wait(hold, is_ready);
  if (items_.empty()) return std::nullopt;
  auto first = std::move(items_.front());
  items_.pop_front();
  bytes_ -= first.envelope.size();
  update_descriptor();
  return first;
}

void inbox::update_descriptor() {
  bool const wanted = closed_ || !items_.empty();
  if (std::exchange(signalled_, wanted) == wanted) return;
  eventfd_t count = 0;
  if (wanted)
    ::eventfd_write(event_, 1);
  else
    ::eventfd_read(event_, &count);
}

} // namespace remora::io
