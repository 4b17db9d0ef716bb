#include "c_api/inbox.hpp"

#include <utility>

namespace remora::c_api {

bool inbox::is_full(std::function<void()> on_room) {
  lock const hold(lock_);
  if (items_.size() < items_max && bytes_ < bytes_max) return false;
  on_room_ = std::move(on_room);
  return true;
}

void inbox::push(item next) {
  lock const hold(lock_);
  bytes_ += next.message.size() + next.sender.size();
  items_.push_back(std::move(next));
}

void inbox::announce() {
  lock hold(lock_);
  announce_and_unlock(hold);
}

void inbox::close() {
  lock hold(lock_);
  is_closed_ = true;
  announce_and_unlock(hold);
}

int inbox::descriptor() {
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  lock hold(lock_);
  is_polled_ = true;
  announce_and_unlock(hold);
  return ready_.descriptor();
}

bool inbox::is_closed() const {
  lock const hold(lock_);
  return is_closed_;
}

std::optional<inbox::item> inbox::pop(deadline until) {
  pthread_testcancel();
  lock hold(lock_);
  while (!is_ready()) await_bell(hold, until);
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  std::optional<item> first;
  if (!items_.empty()) {
    first = std::move(items_.front());
    items_.pop_front();
    bytes_ -= first->message.size() + first->sender.size();
  }
  bool const has_room = items_.size() <= items_max / 2 && bytes_ <= bytes_max / 2;
  auto const tell = has_room ? std::exchange(on_room_, {}) : nullptr;
  announce_and_unlock(hold); // Other threads may have missed the bell that this one has lowered.
  if (tell) tell();
  return first;
}

void inbox::await_bell(lock& hold, deadline until) {
  struct unlocked_wait {
    lock& hold;
    std::size_t& count;
    ~unlocked_wait() {
      hold.lock();
      --count;
    }
  };
  {
    unlocked_wait const waiting{hold, ++waiting_threads_};
    hold.unlock();
    await_readable(bell_.descriptor(), until);
    cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
    bell_.lower();
  }
  is_bell_raised_ = false;
}

void inbox::announce_and_unlock(lock& hold) {
  if (is_polled_ && std::exchange(is_ready_raised_, is_ready()) != is_ready()) {
    if (is_ready())
      ready_.raise();
    else
      ready_.lower();
  }
  bool const rings = is_ready() && waiting_threads_ > 0 && !std::exchange(is_bell_raised_, true);
  hold.unlock();
  if (rings) bell_.raise();
}

} // namespace remora::c_api
