// The thread on which libpq opens and closes connections. It reads all root certificates for each, which can take 50 ms.
//
// Unlike those of `worker`, this thread ends with its context, because OpenSSL must not be in use while the program exits.
// Unlike those of `job_pool`, it keeps its priority, because a lease may be waiting for it on a busy machine.
#pragma once

#include "io/asio.hpp"

#include <boost/asio/thread_pool.hpp>

#include <functional>
#include <optional>

namespace remora::io {

// asio::use_service gives each context one.
class postgres_thread : public asio::io_context::service {
public:
  static inline asio::io_context::id id;

  explicit postgres_thread(asio::io_context& context);

  // Work is done in order. It must own what it uses, because it can outlast a cancelled run().
  void post(std::function<void()> work);
  asio::awaitable<void> run(std::function<void()> work);

private:
  void shutdown() override;

  std::optional<asio::thread_pool> thread_;
};

} // namespace remora::io
