#include "relink/local_socket.hpp"

#include <array>
#include <mutex>
#include <poll.h>
#include <set>
#include <sys/socket.h>
#include <sys/stat.h>

namespace remora::relink {

namespace {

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

int local_socket::open() {
  auto& ends = open_ends();
  std::lock_guard const hold(ends_lock);
  std::array<int, 2> pair{};
  checked(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair.data()));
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
