#include "relink/local_socket.hpp"

#include <array>
#include <fcntl.h>
#include <mutex>
#include <poll.h>
#include <set>
#include <sys/socket.h>
#include <sys/stat.h>

namespace remora::relink {

namespace {

constexpr int send_buffer_bytes =
    1 << 20; // Each time that it is full costs a wake-up. The system may grant less.

std::mutex ends_lock;

// A forked child closes its copies of these, or it would wait forever for a parent that has exited.
std::set<int>& open_ends() {
  static auto* const ends = [] {
    pthread_atfork([] { ends_lock.lock(); }, [] { ends_lock.unlock(); },
                   [] {
                     for (int const end : std::exchange(open_ends(), {})) ::close(end);
                     ends_lock.unlock();
                   });
    return new std::set<int>;
  }();
  return *ends;
}

} // namespace

int checked(int result) {
  if (result < 0) throw std::system_error(errno, std::generic_category());
  return result;
}

::ino_t inode_of(int descriptor) {
  struct stat status {};
  return ::fstat(descriptor, &status) == 0 && S_ISSOCK(status.st_mode) ? status.st_ino : 0;
}

bool is_broken(int descriptor) {
  return ::send(descriptor, "", 0, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 && errno == EPIPE;
}

std::optional<base::duration> patience_of(int descriptor, int option) {
  if ((::fcntl(descriptor, F_GETFL) & O_NONBLOCK) != 0) return base::duration::zero();
  timeval limit{};
  ::socklen_t size = sizeof limit;
  ::getsockopt(descriptor, SOL_SOCKET, option, &limit, &size);
  if (limit.tv_sec == 0 && limit.tv_usec == 0) return std::nullopt;
  return std::chrono::seconds(limit.tv_sec) + std::chrono::microseconds(limit.tv_usec);
}

int local_socket::open() {
  auto& ends = open_ends();
  std::lock_guard const hold(ends_lock);
  std::array<int, 2> pair{};
  checked(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair.data()));
  ::setsockopt(pair[1], SOL_SOCKET, SO_SNDBUF, &send_buffer_bytes, sizeof send_buffer_bytes);
  end_.assign(pair[1]);
  ends.insert(pair[1]);
  opening_ = std::make_shared<bool>();
  return pair[0];
}

void local_socket::close() {
  if (!is_open()) return;
  std::lock_guard const hold(ends_lock);
  open_ends().erase(number());
  opening_.reset();
  io::error_code ignored;
  end_.close(ignored);
}

bool local_socket::is_hung_up() {
  pollfd end{.fd = number(), .events = POLLRDHUP, .revents = 0};
  return ::poll(&end, 1, 0) > 0;
}

void local_socket::when(event awaited, std::function<void()> then) {
  end_.async_wait(awaited, [opening = std::weak_ptr(opening_), then = std::move(then)](io::error_code) {
    if (!opening.expired()) then();
  });
}

} // namespace remora::relink
