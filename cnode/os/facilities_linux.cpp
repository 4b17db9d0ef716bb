#if defined(__linux__) && !defined(REMORA_POSIX)
#include "os/facilities.hpp"
#include "os/proc_file.hpp"
#include "os/socket_calls.hpp"

#include <csignal>
#include <cstring>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sstream>
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <system_error>

namespace remora::os {

namespace {

// An abstract name leaves no file behind, and works on a read-only root. It belongs to the network namespace, so
// `kubectl exec` and `docker exec` reach it.
std::string abstract_path(std::string const& name) { return std::string(1, '\0') + "remora/" + name; }

directory_event::kind kind_of(std::uint32_t mask) {
  using kind = directory_event::kind;
  if ((mask & (IN_DELETE_SELF | IN_MOVE_SELF | IN_IGNORED | IN_UNMOUNT)) != 0) return kind::directory_gone;
  if ((mask & IN_Q_OVERFLOW) != 0) return kind::overflow;
  return (mask & IN_CREATE) != 0 ? kind::created : kind::changed;
}

} // namespace

int open_socket(int family, int type, int protocol) {
  return ::socket(family, type | SOCK_CLOEXEC, protocol);
}

int accept_socket(int listener) { return ::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC); }

pollable_flag::pollable_flag() : read_end_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)), write_end_(read_end_) {
  if (read_end_ < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
}

pollable_flag::~pollable_flag() { ::close(read_end_); }

void pollable_flag::raise() const { ::eventfd_write(write_end_, 1); }

void pollable_flag::lower() const {
  ::eventfd_t count = 0;
  ::eventfd_read(read_end_, &count);
}

std::optional<name_claim> bind_name(int socket, std::string const& name) {
  if (!call_with_path(::bind, socket, abstract_path(name))) return std::nullopt;
  return name_claim{};
}

std::string describe_bind_error(int error) { return std::generic_category().message(error); }

int connect_to_name(std::string const& name) { return connect_to_path(abstract_path(name)); }

std::set<std::string> bound_names() {
  constexpr std::string_view start = "@remora/"; // proc(5) shows the zero byte as @.
  std::set<std::string> names;
  std::istringstream in(read_proc_file("/proc/net/unix"));
  for (std::string line; std::getline(in, line);)
    if (auto const at = line.find(start); at != std::string::npos)
      names.insert(line.substr(at + start.size()));
  return names;
}

std::uint64_t name_scope() {
  struct ::stat network {};
  (void)::stat("/proc/self/ns/net", &network);
  return network.st_ino;
}

bool await_hangup(int input) {
  ::pollfd closed{.fd = input, .events = POLLRDHUP, .revents = 0};
  while (::poll(&closed, 1, -1) < 0 && errno == EINTR) {
  }
  return (closed.revents & (POLLHUP | POLLRDHUP)) != 0;
}

bool continue_when_orphaned() { return ::prctl(PR_SET_PDEATHSIG, SIGCONT) == 0; }

int open_directory_events() { return ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC); }

bool watch_directory(int events, std::string const& path) {
  constexpr std::uint32_t wanted = IN_CLOSE_WRITE | IN_CREATE | IN_MOVED_TO | IN_MOVED_FROM | IN_DELETE |
                                   IN_DELETE_SELF | IN_MOVE_SELF | IN_ONLYDIR;
  return ::inotify_add_watch(events, path.c_str(), wanted) >= 0;
}

std::vector<directory_event> parse_directory_events(std::string_view bytes) {
  std::vector<directory_event> events;
  while (bytes.size() >= sizeof(::inotify_event)) {
    ::inotify_event head{};
    std::memcpy(&head, bytes.data(), sizeof head);
    auto const padded = bytes.substr(sizeof head, head.len);
    events.push_back({kind_of(head.mask), std::string(padded.substr(0, padded.find('\0')))});
    bytes.remove_prefix(sizeof head + padded.size());
  }
  return events;
}

void push_output(int socket) { set_option(socket, IPPROTO_TCP, TCP_NODELAY, 1); } // See tcp(7).

// Linux can limit the pauses since 6.15. It then also gives up sooner, unless it is told otherwise.
void retransmit_each_second(int socket, bool is_on) {
  constexpr int tcp_rto_max_ms = 44; // Older headers lack it.
  constexpr int pause_ms = 1'000;
  constexpr int usual_pause_ms = 120'000;
  constexpr int give_up_ms = 924'600; // It is the kernel's usual time.
  if (set_option(socket, IPPROTO_TCP, tcp_rto_max_ms, is_on ? pause_ms : usual_pause_ms))
    set_option(socket, IPPROTO_TCP, TCP_USER_TIMEOUT, is_on ? give_up_ms : 0);
}

tcp_output output_of(int socket) {
  int queued = 0;
  int unsent = 0;
  if (::ioctl(socket, SIOCOUTQ, &queued) != 0 || queued == 0) return tcp_output::empty;
  bool const is_stalled = ::ioctl(socket, SIOCOUTQNSD, &unsent) == 0 && unsent == queued;
  return is_stalled ? tcp_output::stalled : tcp_output::in_flight;
}

void prefer_huge_pages(void* memory, std::size_t bytes) { ::madvise(memory, bytes, MADV_HUGEPAGE); }

} // namespace remora::os
#endif
