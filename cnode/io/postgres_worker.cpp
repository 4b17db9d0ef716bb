#include "io/postgres_worker.hpp"

#include <chrono>
#include <mutex>
#include <utility>

namespace remora::io {

namespace {
constexpr auto wait_for_libpq = std::chrono::seconds(2);
} // namespace

asio::awaitable<void> postgres_worker::run(std::string key, std::function<void()> work) {
  if (!worker_) co_return;
  auto const guarded = [gate = gate_, work = std::move(work)] {
    std::shared_lock const hold(gate->in_use);
    if (!gate->is_closed) work();
    return true;
  };
  auto working = worker_->run(std::move(key), guarded);
  co_await std::move(working);
}

void postgres_worker::post(std::string key, std::function<void()> work) {
  if (worker_) asio::co_spawn(get_io_context(), run(std::move(key), std::move(work)), rethrow);
}

void postgres_worker::shutdown() {
  worker_.reset();
  if (std::unique_lock const hold(gate_->in_use, wait_for_libpq); hold) gate_->is_closed = true;
}

} // namespace remora::io
