#include "c_api/waiting.hpp"

#include "c_api/error.hpp"
#include "io/clock.hpp"

#include <algorithm>
#include <cerrno>
#include <climits>
#include <poll.h>
#include <system_error>

namespace remora::c_api {

namespace {

int milliseconds_until(base::time_point until) {
  auto const left = std::chrono::ceil<std::chrono::milliseconds>(until - io::now()).count();
  return static_cast<int>(std::clamp<std::int64_t>(left, 0, INT_MAX));
}

} // namespace

void await_readable(int descriptor, deadline until) {
  pollfd wanted{.fd = descriptor, .events = POLLIN, .revents = 0};
  do {
    int const ready = ::poll(&wanted, 1, until ? milliseconds_until(*until) : -1);
    if (ready > 0) return;
    if (ready < 0 && errno != EINTR) throw std::system_error(errno, std::generic_category(), "poll");
  } while (!until || io::now() < *until);
  throw timed_out();
}

deadline deadline_after(std::int64_t ms) {
  return ms < 0 ? deadline() : io::now() + std::chrono::milliseconds(ms);
}

} // namespace remora::c_api
