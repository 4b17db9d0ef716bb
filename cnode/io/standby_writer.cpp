#include "io/standby_writer.hpp"

#include "io/process.hpp"

#include <system_error>

namespace remora::io {

namespace {

constexpr auto standby_delay = std::chrono::microseconds(500);

} // namespace

standby_writer::~standby_writer() {
  if (!thread_.joinable()) return;
  {
    std::lock_guard const hold(lock_);
    is_stopping_ = true;
  }
  changed_.notify_one();
  thread_.join();
}

bool standby_writer::begin(std::uint64_t connection) {
  auto* const found = find_(connection);
  if (found == nullptr || !start_thread()) return false;
  std::lock_guard const hold(lock_);
  stream_ = found;
  return true;
}

void standby_writer::add(base::bytes_view bytes, frames kind) {
  std::unique_lock hold(lock_);
  if (held_.written == held_.bytes.size()) due_ = std::chrono::steady_clock::now() + standby_delay;
  held_.bytes.append(bytes);
  if (kind == frames::committed)
    held_.commit();
  else
    ++held_.withdrawable;
  if (!std::exchange(is_idle_, false)) return;
  hold.unlock();
  changed_.notify_one();
}

node::held_bytes standby_writer::take_back() {
  std::lock_guard const hold(lock_);
  stream_ = nullptr;
  return std::exchange(held_, {});
}

bool standby_writer::start_thread() {
  if (thread_.joinable()) return true;
  auto const before = block_signals();
  try {
    thread_ = std::thread(&standby_writer::run, this);
  } catch (std::system_error const&) {
    // Without a thread, the node writes each reply at once.
  }
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return thread_.joinable();
}

void standby_writer::run() {
  std::unique_lock hold(lock_);
  while (!is_stopping_) {
    is_idle_ = held_.written == held_.bytes.size();
    if (is_idle_)
      changed_.wait(hold);
    else if (auto const due = due_; std::chrono::steady_clock::now() < due)
      changed_.wait_until(hold, due);
    else
      write();
  }
}

// Bytes that a full socket refuses are committed too, because TLS has to repeat the same write.
void standby_writer::write() {
  held_.commit();
  auto const rest = held_.bytes.view().subspan(held_.written);
  asio::const_buffer const part(rest.data(), rest.size());
  error_code ignored; // The node's next write or read fails in the same way.
  held_.written += stream_->write_some(std::span(&part, 1), ignored);
  due_ = std::chrono::steady_clock::now() + standby_delay;
}

} // namespace remora::io
