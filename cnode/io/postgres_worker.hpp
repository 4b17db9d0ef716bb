// Opens and closes libpq's connections on other threads. libpq reads all root certificates for each, which can take 50 ms.
//
// OpenSSL must not be in use while the program exits. So, unlike a plain `worker`, this waits for its work when the context ends,
// though only briefly, because a read can hang.
#pragma once

#include "io/asio.hpp"
#include "io/worker.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <shared_mutex>
#include <string>

namespace remora::io {

// asio::use_service gives each context one.
class postgres_worker : public asio::io_context::service {
public:
  static inline asio::io_context::id id;

  explicit postgres_worker(asio::io_context& context) : service(context), worker_(context) {}

  // The work of one key is done in order. It must own what it uses, because it can outlast a cancelled run().
  asio::awaitable<void> run(std::string key, std::function<void()> work);
  void post(std::string key, std::function<void()> work); // After the context's end, it drops the work.

private:
  struct gate {
    std::shared_timed_mutex in_use;
    bool is_closed = false;
  };

  void shutdown() override;

  std::optional<worker> worker_;
  std::shared_ptr<gate> gate_ = std::make_shared<gate>();
};

} // namespace remora::io
