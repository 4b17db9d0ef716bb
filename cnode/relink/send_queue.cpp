#include "relink/send_queue.hpp"

#include "c_api/own_pid.hpp"
#include "c_api/waiting.hpp"
#include "io/clock.hpp"
#include "relink/local_socket.hpp"

#include <atomic>
#include <fcntl.h>
#include <map>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>

namespace remora::relink {

namespace {

constexpr int recheck_ms = 5;              // No event tells a waiting sender that the peer has fallen behind.
constexpr int first_read_bytes = 16 << 10; // Only a read that fills them asks how much else waits.

std::mutex queues_lock;

// It is never freed, because exit handlers may send.
auto& queues() {
  static auto* const all = [] {
    auto const unlock = [] { queues_lock.unlock(); };
    pthread_atfork([] { queues_lock.lock(); }, unlock, unlock);
    return new std::map<::ino_t, std::weak_ptr<send_queue>>;
  }();
  return *all;
}

} // namespace

// Forked children share this memory.
struct send_queue::shared_state {
  pthread_mutex_t turn{}; // Its holder may write to the socket.
  std::atomic<bool> is_behind = false;
  std::atomic<std::uint64_t> bytes_written = 0;
};

// One frame on its way. A forked child has no overflow buffer, so it keeps its turn until the socket has all of the frame.
class send_queue::attempt {
public:
  attempt(send_queue& queue, int descriptor, std::span<iovec const> frame)
      : queue_(queue), descriptor_(descriptor), rest_(frame.begin(), frame.end()) {}
  attempt(attempt const&) = delete;
  attempt& operator=(attempt const&) = delete;
  ~attempt() {
    if (is_partial_ && inode_of(descriptor_) == queue_.inode_) end_stream();
    end_turn();
  }

  bool is_partial() const { return is_partial_; }

  // Returns 0 when the frame is sent, EAGAIN if it has to wait, or another errno.
  int advance() {
    c_api::cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
    if (!has_turn_ && !take_turn()) return EAGAIN;
    int const error = c_api::own_pid() == queue_.node_process_ ? write_or_keep() : write();
    if (!is_partial_) end_turn();
    return error;
  }

private:
  bool take_turn() {
    timespec until{};
    ::clock_gettime(CLOCK_REALTIME, &until);
    until.tv_nsec += recheck_ms * 1'000'000L;
    until = {until.tv_sec + until.tv_nsec / std::nano::den, until.tv_nsec % std::nano::den};
    int const error = pthread_mutex_timedlock(&queue_.shared_->turn, &until);
    if (error == EOWNERDEAD) {
      end_stream();
      pthread_mutex_consistent(&queue_.shared_->turn);
    }
    has_turn_ = error == 0 || error == EOWNERDEAD;
    return has_turn_;
  }

  void end_turn() {
    if (std::exchange(has_turn_, false)) pthread_mutex_unlock(&queue_.shared_->turn);
  }

  // The next frame would be taken for the rest of an unfinished one.
  void end_stream() const { ::shutdown(descriptor_, SHUT_WR); }

  int write() {
    msghdr message{};
    message.msg_iov = rest_.data();
    message.msg_iovlen = rest_.size();
    auto const count = ::sendmsg(descriptor_, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (count < 0) return errno;
    auto left = static_cast<std::size_t>(count);
    is_partial_ = false;
    for (auto& part : rest_) {
      auto const done = std::min(left, part.iov_len);
      part = {static_cast<char*>(part.iov_base) + done, part.iov_len - done};
      left -= done;
      is_partial_ |= part.iov_len > 0;
    }
    return is_partial_ ? EAGAIN : 0;
  }

  int write_or_keep() {
    std::lock_guard const hold(queue_.overflow_lock_);
    auto& overflow = queue_.overflow_;
    if (overflow.empty()) {
      if (int const error = write(); error != EAGAIN) return error;
    } else if (is_broken(descriptor_)) {
      return EPIPE;
    } else if (overflow.size() >= queue_.overflow_bytes_max_) {
      return EAGAIN;
    }
    is_partial_ = true; // Memory may run out.
    for (auto const& part : rest_)
      overflow.append(base::bytes_view(static_cast<std::uint8_t const*>(part.iov_base), part.iov_len));
    is_partial_ = false;
    return 0;
  }

  send_queue& queue_;
  int descriptor_;
  std::vector<iovec> rest_;
  bool has_turn_ = false;
  bool is_partial_ = false;
};

std::shared_ptr<send_queue> send_queue::create(int program_end, std::size_t overflow_bytes_max) {
  auto& all = queues();
  std::shared_ptr<send_queue> made(new send_queue(inode_of(program_end), overflow_bytes_max));
  std::lock_guard const hold(queues_lock);
  std::erase_if(all, [](auto const& entry) { return entry.second.expired(); });
  all[made->inode_] = made;
  return made;
}

std::shared_ptr<send_queue> send_queue::find(int descriptor) {
  auto const& all = queues();
  auto const inode = inode_of(descriptor);
  std::lock_guard const hold(queues_lock);
  auto const found = all.find(inode);
  return found != all.end() ? found->second.lock() : nullptr;
}

send_queue::send_queue(::ino_t inode, std::size_t overflow_bytes_max)
    : inode_(inode), overflow_bytes_max_(overflow_bytes_max), node_process_(c_api::own_pid()) {
  void* const memory =
      ::mmap(nullptr, sizeof(shared_state), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) throw std::bad_alloc();
  shared_ = new (memory) shared_state;
  pthread_mutexattr_t kind;
  pthread_mutexattr_init(&kind);
  pthread_mutexattr_setpshared(&kind, PTHREAD_PROCESS_SHARED);
  pthread_mutexattr_setrobust(&kind, PTHREAD_MUTEX_ROBUST);
  pthread_mutex_init(&shared_->turn, &kind);
  pthread_mutexattr_destroy(&kind);
}

send_queue::~send_queue() { ::munmap(shared_, sizeof(shared_state)); }

int send_queue::send(int descriptor, std::span<iovec const> frame, std::optional<base::duration> timeout) {
  pthread_testcancel();
  attempt sending(*this, descriptor, frame);
  std::optional<base::time_point> stalled_since;
  std::uint64_t bytes_seen = 0;
  while (true) {
    bool const was_behind = shared_->is_behind;
    if (int const error = sending.advance(); error != EAGAIN) return error;
    std::uint64_t const bytes = shared_->bytes_written;
    bool const has_progressed = std::exchange(bytes_seen, bytes) != bytes;
    if (!stalled_since || !was_behind || has_progressed) stalled_since = io::now();
    auto const limit = timeout || sending.is_partial() ? timeout : patience_of(descriptor, SO_SNDTIMEO);
    if (was_behind && limit && io::now() - *stalled_since >= *limit) return timeout ? ETIMEDOUT : EAGAIN;
    pollfd wanted{.fd = descriptor, .events = POLLOUT, .revents = 0};
    ::poll(&wanted, 1, recheck_ms);
    if (inode_of(descriptor) != inode_) return EBADF; // Another thread has closed it.
  }
}

bool send_queue::take(int node_end, base::buffer& into) {
  std::lock_guard const hold(overflow_lock_);
  auto const receive = [&](std::size_t size) {
    auto const count = ::recv(node_end, into.room(size), size, MSG_DONTWAIT);
    if (count > 0) into.commit(static_cast<std::size_t>(count));
    return count;
  };
  auto const count = receive(first_read_bytes);
  if (count <= 0) return count < 0 && errno == EAGAIN;
  int waiting = 0;
  if (count == first_read_bytes && ::ioctl(node_end, FIONREAD, &waiting) == 0 && waiting > 0)
    receive(static_cast<std::size_t>(waiting));
  if (!overflow_.empty()) into.append(std::exchange(overflow_, {}).view());
  return true;
}

void send_queue::note_peer(bool is_behind, std::uint64_t bytes_written) {
  shared_->bytes_written = bytes_written;
  shared_->is_behind = is_behind;
}

} // namespace remora::relink
