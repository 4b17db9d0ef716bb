#include "io/postgres_thread.hpp"

#include "io/process.hpp"

#include <boost/asio/post.hpp>

#include <memory>
#include <utility>

namespace remora::io {

postgres_thread::postgres_thread(asio::io_context& context) : service(context) {
  auto const before = block_signals();
  try {
    thread_.emplace(1);
  } catch (boost::system::system_error const&) {
    thread_.reset(); // The system has no thread to give, so post() does the work itself.
  }
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

void postgres_thread::post(std::function<void()> work) {
  if (thread_)
    asio::post(*thread_, std::move(work));
  else
    work();
}

asio::awaitable<void> postgres_thread::run(std::function<void()> work) {
  auto const never = asio::steady_timer::time_point::max();
  auto const done = std::make_shared<asio::steady_timer>(get_io_context(), never);
  post([this, work = std::move(work), awaited = std::weak_ptr(done)] {
    if (awaited.expired()) return;
    work();
    asio::post(get_io_context(), [awaited] {
      if (auto const timer = awaited.lock()) timer->expires_after({});
    });
  });
  // After a cancellation, the second wait throws.
  while (done->expiry() == never) co_await done->async_wait(as_result);
}

void postgres_thread::shutdown() {
  if (thread_) thread_->join();
  thread_.reset();
}

} // namespace remora::io
