#include "io/cork.hpp"

#include "io/process.hpp"
#include "os/facilities.hpp"

#include <chrono>
#include <system_error>

namespace remora::io {

namespace {

constexpr auto cork_time_max = std::chrono::microseconds(500);

} // namespace

cork::~cork() {
  if (!pusher_.joinable()) return;
  {
    std::lock_guard const hold(lock_);
    is_stopping_ = true;
  }
  changed_.notify_one();
  pusher_.join();
}

void cork::before_write(int socket) {
  if (socket != socket_) {
    release();
    socket_ = socket;
  } else if (!is_corked_ && os::can_cork() && start_pusher()) {
    os::set_cork(socket_, true);
    std::lock_guard const hold(lock_);
    is_corked_ = true;
    changed_.notify_one();
  }
}

void cork::release() {
  if (is_corked_) {
    os::set_cork(socket_, false);
    std::lock_guard const hold(lock_);
    is_corked_ = false;
  }
  socket_ = -1;
}

bool cork::start_pusher() {
  if (pusher_.joinable()) return true;
  auto const before = block_signals();
  try {
    pusher_ = std::thread(&cork::push_while_corked, this);
  } catch (std::system_error const&) {
    // Without a thread, each write leaves at once.
  }
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return pusher_.joinable();
}

void cork::push_while_corked() {
  std::unique_lock hold(lock_);
  while (!is_stopping_) {
    changed_.wait(hold, [this] { return is_corked_ || is_stopping_; });
    hold.unlock();
    std::this_thread::sleep_for(cork_time_max);
    hold.lock();
    if (is_corked_) os::flush_corked(socket_);
  }
}

} // namespace remora::io
