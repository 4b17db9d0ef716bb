#include "relink/send_queue.hpp"

#include "c_api/own_pid.hpp"
#include "c_api/waiting.hpp"
#include "io/clock.hpp"
#include "relink/local_socket.hpp"

#include <array>
#include <atomic>
#include <climits>
#include <linux/futex.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>

namespace remora::relink {

namespace {

constexpr int recheck_ms =
    5; // No event tells a sender that its descriptor was closed, or its parent has died.
// A descriptor that does not block waits so long for a peer that has stopped reading in the middle of a frame.
constexpr base::duration begun_patience = std::chrono::milliseconds(500);
constexpr std::array<std::uint8_t, 16U << 10U>
    ticks{}; // Empty frames, which a local socket takes all or none of.

enum class phase : std::uint8_t { idle, offered, withdrawn, begun };

std::size_t hash_of(std::span<iovec const> frame) {
  std::size_t hash = 0;
  for (auto const& part : frame)
    hash = hash * 31 + std::hash<std::string_view>()({static_cast<char const*>(part.iov_base), part.iov_len});
  return hash;
}

bool is_writable(int descriptor, int ms) {
  pollfd wanted{.fd = descriptor, .events = POLLOUT, .revents = 0};
  return ::poll(&wanted, 1, ms) > 0;
}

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
  pthread_mutex_t turn{}; // Its holder may send, and use unfinished_.
  std::atomic<phase> frame = phase::idle;
  std::atomic<bool> is_partial = false; // The node has not got all of the frame.
  std::atomic<bool> has_time_limit = false;
  std::atomic<bool> is_behind = false;
  std::atomic<std::uint64_t> progress = 0;
  std::atomic<std::uint32_t> wakeups = 0; // The futex on which the holder of the turn waits.
};

// One frame on its way. Its functions return 0 or an errno.
class send_queue::attempt {
public:
  attempt(send_queue& queue, int descriptor, std::optional<base::duration> timeout)
      : queue_(queue), shared_(*queue.shared_), descriptor_(descriptor), timeout_(timeout) {}
  attempt(attempt const&) = delete;
  attempt& operator=(attempt const&) = delete;
  ~attempt() {
    if (has_turn_) pthread_mutex_unlock(&shared_.turn);
  }

  int send(std::span<iovec const> frame) {
    if (int const error = await_idle()) return error;
    auto const last = queue_.unfinished_.extract(std::this_thread::get_id());
    if (last && last.mapped() == hash_of(frame)) return 0;
    if (int const error = start(frame); error != 0 || !has_frame_) return error;
    int const error = await_idle();
    if (error != 0 && has_frame_) queue_.unfinished_[std::this_thread::get_id()] = hash_of(frame);
    return error;
  }

private:
  int start(std::span<iovec const> frame) {
    using enum direct_writer::written;
    c_api::cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
    auto const written = c_api::own_pid() == queue_.node_process_ ? queue_.direct_.write(frame) : nothing;
    if (written == all) return 0;
    has_frame_ = true;
    iovec const tick{const_cast<std::uint8_t*>(ticks.data()), sizeof(std::uint32_t)}; // It wakes the node.
    return written == part ? hand_over({&tick, 1}, phase::begun) : hand_over(frame, phase::offered);
  }

  // The node reads all that comes while it has no frame.
  int hand_over(std::span<iovec const> frame, phase next) {
    std::vector<iovec> rest(frame.begin(), frame.end());
    shared_.has_time_limit = time_limit().has_value();
    shared_.is_partial = true;
    shared_.frame = next;
    int error = write(rest);
    for (; error == EAGAIN; error = inode_of(descriptor_) == queue_.inode_ ? write(rest) : EBADF)
      is_writable(descriptor_, recheck_ms);
    if (error != 0 && inode_of(descriptor_) == queue_.inode_) end_stream();
    shared_.is_partial = error != 0;
    return error;
  }

  int write(std::span<iovec> rest) const {
    msghdr message{};
    message.msg_iov = rest.data();
    message.msg_iovlen = rest.size();
    auto const count = ::sendmsg(descriptor_, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (count < 0) return errno;
    auto left = static_cast<std::size_t>(count);
    for (auto& part : rest) {
      auto const done = std::min(left, part.iov_len);
      part = {static_cast<char*>(part.iov_base) + done, part.iov_len - done};
      left -= done;
    }
    return std::ranges::any_of(rest, &iovec::iov_len) ? EAGAIN : 0;
  }

  // The next frame would be taken for the rest of an unfinished one.
  void end_stream() const { ::shutdown(descriptor_, SHUT_WR); }

  int await_idle() {
    for (bool has_slept = false;; has_slept = true) {
      std::uint32_t const wakeups = shared_.wakeups;
      if (take_turn() && shared_.frame == phase::idle) return 0;
      if (has_slept || shared_.is_behind) {
        if (inode_of(descriptor_) != queue_.inode_) return EBADF; // Another thread has closed it.
        if (is_broken(descriptor_)) return has_frame_ && shared_.frame == phase::idle ? 0 : EPIPE;
        if (is_overdue()) return give_up();
      }
      timespec const pause{.tv_sec = 0, .tv_nsec = recheck_ms * 1'000'000L};
      if (has_turn_) ::syscall(SYS_futex, &shared_.wakeups, FUTEX_WAIT, wakeups, &pause);
      pthread_testcancel();
    }
  }

  bool take_turn() {
    if (has_turn_) return true;
    timespec until{};
    ::clock_gettime(CLOCK_REALTIME, &until);
    until.tv_nsec += recheck_ms * 1'000'000L;
    until = {until.tv_sec + until.tv_nsec / std::nano::den, until.tv_nsec % std::nano::den};
    int const error = pthread_mutex_timedlock(&shared_.turn, &until);
    if (error == EOWNERDEAD) pthread_mutex_consistent(&shared_.turn);
    has_turn_ = error == 0 || error == EOWNERDEAD;
    if (has_turn_ && shared_.is_partial) end_stream();
    return has_turn_;
  }

  std::optional<base::duration> time_limit() const {
    return timeout_ ? timeout_ : patience_of(descriptor_, SO_SNDTIMEO);
  }

  // An overdue frame that the node has not begun is withdrawn.
  bool is_overdue() {
    std::uint64_t const progress = shared_.progress;
    bool const is_behind = shared_.is_behind;
    if (std::exchange(progress_seen_, progress) != progress || !is_behind || !stalled_since_)
      stalled_since_ = io::now();
    auto const limit = is_behind ? time_limit() : std::nullopt;
    auto const stalled = io::now() - *stalled_since_;
    if (!limit || stalled < *limit) return false;
    auto found = phase::offered;
    if (has_frame_ && shared_.frame.compare_exchange_strong(found, phase::withdrawn)) has_frame_ = false;
    return !has_frame_ || (found == phase::begun && (timeout_ || stalled >= begun_patience));
  }

  // The node does not read while the peer is behind. With a full socket, the program's poll() waits for that too.
  int give_up() const {
    while (has_turn_ && shared_.is_behind && is_writable(descriptor_, 0) &&
           ::send(descriptor_, ticks.data(), ticks.size(), MSG_DONTWAIT | MSG_NOSIGNAL) > 0)
      continue;
    return timeout_ ? ETIMEDOUT : EAGAIN;
  }

  send_queue& queue_;
  shared_state& shared_;
  int descriptor_;
  std::optional<base::duration> timeout_;
  std::optional<base::time_point> stalled_since_;
  std::uint64_t progress_seen_ = 0;
  bool has_turn_ = false;
  bool has_frame_ = false; // The node has this attempt's frame.
};

std::shared_ptr<send_queue> send_queue::create(int program_end, std::uint64_t peer_flags,
                                               std::size_t frame_bytes_max) {
  auto& all = queues();
  std::shared_ptr<send_queue> made(new send_queue(inode_of(program_end), peer_flags, frame_bytes_max));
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

send_queue::send_queue(::ino_t inode, std::uint64_t peer_flags, std::size_t frame_bytes_max)
    : inode_(inode), node_process_(c_api::own_pid()), direct_(peer_flags, frame_bytes_max) {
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
  return attempt(*this, descriptor, timeout).send(frame);
}

bool send_queue::has_time_limit() const { return shared_->has_time_limit; }

bool send_queue::is_begun() const { return shared_->frame == phase::begun; }

bool send_queue::begin() {
  auto found = phase::offered;
  return shared_->frame.compare_exchange_strong(found, phase::begun) || found != phase::withdrawn;
}

void send_queue::note_behind() {
  if (!shared_->is_behind.exchange(true)) wake_sender();
}

void send_queue::note_progress() { ++shared_->progress; }

void send_queue::finish() {
  shared_->is_behind = false;
  shared_->frame = phase::idle;
  wake_sender();
}

void send_queue::wake_sender() {
  ++shared_->wakeups;
  ::syscall(SYS_futex, &shared_->wakeups, FUTEX_WAKE, INT_MAX);
}

} // namespace remora::relink
