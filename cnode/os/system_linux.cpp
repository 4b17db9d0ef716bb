#ifdef __linux__
#include "os/proc_file.hpp"
#include "os/socket_calls.hpp"
#include "os/system.hpp"

#include <array>
#include <charconv>
#include <cstring>
#include <ctime>
#include <dirent.h>
#include <limits>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <malloc.h>
#include <memory>
#include <netinet/tcp.h>
#include <sstream>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>

namespace remora::os {

namespace {

// The kernel answers what it has at once: nothing here waits. Only a dump has more than one answer.
template <class Take>
bool ask_sock_diag(::inet_diag_req_v2 const& what, bool is_dump, Take take) {
  descriptor const socket(::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  struct {
    ::nlmsghdr head;
    ::inet_diag_req_v2 what;
  } question{{}, what};
  question.head.nlmsg_len = sizeof question;
  question.head.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  question.head.nlmsg_flags = is_dump ? NLM_F_REQUEST | NLM_F_DUMP : NLM_F_REQUEST;
  question.what.sdiag_protocol = IPPROTO_TCP;
  if (socket.number < 0 || ::send(socket.number, &question, sizeof question, 0) != sizeof question)
    return false;
  std::array<char, 32'768> part{};
  while (true) {
    auto const count = ::recv(socket.number, part.data(), part.size(), 0);
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return false;
    auto const size = static_cast<std::size_t>(count);
    for (std::size_t at = 0; at + NLMSG_HDRLEN <= size;) { // as NLMSG_NEXT goes
      ::nlmsghdr head{};
      std::memcpy(&head, part.data() + at, sizeof head);
      if (head.nlmsg_type == NLMSG_DONE) return true;
      bool const whole =
          head.nlmsg_len >= NLMSG_HDRLEN + sizeof(::inet_diag_msg) && head.nlmsg_len <= size - at;
      if (head.nlmsg_type == NLMSG_ERROR || !whole) return false;
      ::inet_diag_msg one{};
      std::memcpy(&one, part.data() + at + NLMSG_HDRLEN, sizeof one);
      take(one);
      if (!is_dump) return true;
      at += NLMSG_ALIGN(head.nlmsg_len);
    }
  }
}

bool by_netlink(unsigned char family, users_by_port& into) {
  ::inet_diag_req_v2 what{};
  what.sdiag_family = family;
  what.idiag_states = 1U << TCP_LISTEN;
  return ask_sock_diag(what, true, [&into](::inet_diag_msg const& one) {
    into[ntohs(one.id.idiag_sport)].insert(one.idiag_uid);
  });
}

// The kernel reports one uid for all users that this process's user namespace does not map (user_namespaces(7)).
bool may_be_unmapped(::uid_t user) {
  ::uid_t overflow = 65'534; // The default stays if the file is hidden, as by systemd's ProcSubset.
  std::istringstream(read_proc_file("/proc/sys/kernel/overflowuid")) >> overflow;
  if (user != overflow) return false;
  ::uid_t inside = 0;
  ::uid_t outside = 0;
  ::uid_t count = 0;
  std::istringstream(read_proc_file("/proc/self/uid_map")) >> inside >> outside >> count;
  return count != std::numeric_limits<::uid_t>::max();
}

// sl local_address rem_address st tx_queue:rx_queue tr:tm->when retrnsmt uid ..
bool by_proc(char const* path, users_by_port& into) {
  std::istringstream in(read_proc_file(path));
  std::string line;
  if (!std::getline(in, line)) return false;
  while (std::getline(in, line)) {
    std::istringstream words(line);
    std::string number, local, remote, state, queues, timer, again;
    ::uid_t user = 0;
    if (!(words >> number >> local >> remote >> state >> queues >> timer >> again >> user)) return false;
    auto const colon = local.find(':');
    std::uint16_t port = 0;
    if (colon == std::string::npos ||
        std::from_chars(local.data() + colon + 1, local.data() + local.size(), port, 16).ec != std::errc())
      return false;
    if (state == "0A") into[port].insert(user); // TCP_LISTEN
  }
  return true;
}

} // namespace

std::chrono::nanoseconds time_since_boot() {
  ::timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

bool fill_random(void* into, std::size_t bytes) { return ::getentropy(into, bytes) == 0; }

bool sync_to_disk(int file) { return ::fsync(file) == 0; }

memory_use own_memory() {
  std::uint64_t pages = 0;
  std::uint64_t resident_pages = 0;
  std::istringstream(read_proc_file("/proc/self/statm")) >> pages >> resident_pages;
  auto const page = static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
  return {.virtual_bytes = pages * page, .resident_bytes = resident_pages * page};
}

void trim_heap() {
#ifdef __GLIBC__
  ::malloc_trim(0);
#endif
}

// malloc_trim() skips the top of each arena but the main thread's.
void discard_pages(void* memory, std::size_t bytes) {
  auto const page = static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  if (std::align(page, page, memory, bytes) != nullptr) ::madvise(memory, bytes / page * page, MADV_DONTNEED);
}

std::uint64_t count_descriptors() {
  std::unique_ptr<DIR, int (*)(DIR*)> const all(::opendir("/proc/self/fd"), ::closedir);
  std::uint64_t count = 0;
  while (all && ::readdir(all.get()) != nullptr) ++count;
  return count < 3 ? 0 : count - 3; // `.`, `..`, and the folder itself
}

std::uint64_t descriptors_max(std::uint64_t hard_limit) { return hard_limit; }

// This also prevents core dumps that go to a program, which RLIMIT_CORE does not. The process can still read /proc/self.
void deny_debuggers() { (void)::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0); }

void lower_thread_priority() {
  constexpr int by = 10;
  auto const thread = static_cast<::id_t>(::gettid());
  (void)::setpriority(PRIO_PROCESS, thread, ::getpriority(PRIO_PROCESS, thread) + by);
}

std::optional<::uid_t> peer_user(int socket) {
  ::ucred peer{};
  ::socklen_t size = sizeof peer;
  if (::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) return std::nullopt;
  return peer.uid;
}

// This is one lookup in the kernel's hash table, which also finds an IPv6 socket by its IPv4 addresses. If there is no
// such connection, it finds a listener at `from`. A socket that has been closed has no inode, and may seem to be root's.
std::optional<::uid_t> loopback_user(tcp_end from, tcp_end to) {
  constexpr unsigned loopback_interface = 1; // A socket may be bound to it.
  ::inet_diag_req_v2 what{};
  what.sdiag_family = from.address.size() == sizeof(::in_addr) ? AF_INET : AF_INET6;
  what.id.idiag_sport = htons(from.port);
  what.id.idiag_dport = htons(to.port);
  std::memcpy(what.id.idiag_src, from.address.data(), from.address.size());
  std::memcpy(what.id.idiag_dst, to.address.data(), to.address.size());
  what.id.idiag_if = loopback_interface;
  what.id.idiag_cookie[0] = what.id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
  std::optional<::uid_t> user;
  ask_sock_diag(what, false, [&user](::inet_diag_msg const& one) {
    if (one.idiag_state != TCP_LISTEN && one.idiag_inode != 0 && !may_be_unmapped(one.idiag_uid))
      user = one.idiag_uid;
  });
  return user;
}

tcp_listeners find_listeners() {
  tcp_listeners found;
  if (by_netlink(AF_INET, found.users) && by_netlink(AF_INET6, found.users)) return found;
  std::string const why = std::strerror(errno);
  found.users.clear();
  bool const four = by_proc("/proc/net/tcp", found.users);
  bool const six = by_proc("/proc/net/tcp6", found.users);
  if (!four && !six) found.problem = "neither sock_diag (" + why + ") nor /proc/net/tcp can be read";
  return found;
}

bool sees_listeners_of(::uid_t) { return true; }

std::optional<std::chrono::microseconds> round_trip(int socket) {
  ::tcp_info info{};
  ::socklen_t size = sizeof info;
  if (::getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) != 0 || info.tcpi_rtt == 0)
    return std::nullopt;
  return std::chrono::microseconds(info.tcpi_rtt);
}

void set_keepalive_times(int socket, int idle_seconds, int interval_seconds, int probes) {
  set_option(socket, IPPROTO_TCP, TCP_KEEPIDLE, idle_seconds);
  set_option(socket, IPPROTO_TCP, TCP_KEEPINTVL, interval_seconds);
  set_option(socket, IPPROTO_TCP, TCP_KEEPCNT, probes);
}

bool join_ipv4_group(int socket, ::in_addr group, unsigned interface) {
  ::ip_mreqn const where{group, {}, static_cast<int>(interface)};
  return set_option(socket, IPPROTO_IP, IP_ADD_MEMBERSHIP, where) &&
         (interface == 0 || set_option(socket, IPPROTO_IP, IP_MULTICAST_IF, where));
}

} // namespace remora::os
#endif
