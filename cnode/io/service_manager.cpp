#include "io/service_manager.hpp"
#include "io/sockets.hpp"

#include <fmt/format.h>

#include <charconv>
#include <cstdlib>
#include <sys/un.h>
#include <unistd.h>

namespace remora::io {

namespace {

std::string_view variable(char const* name) {
  char const* const value = std::getenv(name); // NOLINT(concurrency-mt-unsafe): nobody sets one
  return value == nullptr ? std::string_view() : value;
}

std::int64_t number(std::string_view text) {
  std::int64_t out = 0;
  std::from_chars(text.data(), text.data() + text.size(), out);
  return out;
}

} // namespace

service_manager::service_manager(asio::io_context& context) : socket_(context) {
  std::string path(variable("NOTIFY_SOCKET"));
  if (path.size() < 2 || path.size() >= sizeof(::sockaddr_un::sun_path)) return;
  if (path.front() == '@') path.front() = '\0'; // an abstract name
  manager_ = protocol::endpoint(path);
}

std::optional<std::string> service_manager::ready(std::string_view status) {
  if (!manager_) return std::nullopt;
  if (auto const ec = tell(fmt::format("READY=1\nSTATUS={}", status)))
    return fmt::format("the service manager cannot be told that this node is ready: {}", ec.message());
  auto const time = number(variable("WATCHDOG_USEC"));
  auto const whose = variable("WATCHDOG_PID");
  if (time > 1 && (whose.empty() || number(whose) == ::getpid()))
    asio::co_spawn(socket_.get_executor(), feed_watchdog(std::chrono::microseconds(time / 2)), rethrow);
  return std::nullopt;
}

void service_manager::stopping(base::duration within) {
  constexpr auto to_leave = std::chrono::seconds(10);
  auto const us = std::chrono::duration_cast<std::chrono::microseconds>(within + to_leave).count();
  std::string said = "STOPPING=1";
  if (within > base::duration()) said += fmt::format("\nEXTEND_TIMEOUT_USEC={}", us);
  if (manager_) (void)tell(said); // it sees the end in any case
}

// Never waits: a manager that reads nothing is not to stop the node.
error_code service_manager::tell(std::string_view message) {
  error_code ec;
  if (!socket_.is_open()) {
    ec = open_socket(socket_, protocol());
    if (!ec) socket_.non_blocking(true, ec);
  }
  if (!ec) socket_.send_to(asio::buffer(message), *manager_, 0, ec);
  return ec;
}

asio::awaitable<void> service_manager::feed_watchdog(std::chrono::microseconds every) {
  asio::steady_timer pause(socket_.get_executor());
  while (true) {
    pause.expires_after(every);
    if (auto [ec] = co_await pause.async_wait(as_result); ec) co_return;
    (void)tell("WATCHDOG=1"); // one that is lost is made up for by the next
  }
}

} // namespace remora::io
