// The release check compiles and links this file, but no test runs it. The comments name the sources in Apple's xnu and
// Libc.
//
// Native programs differ from those on Linux in these ways:
//
//  - The sockets that only a node's owner may use are files in /tmp/remora-UID. A node restores its socket if that is removed.
//  - A supervised native service has a child process, which resumes the service if it is paused when its VM ends.
//  - A program that another thread starts just as a socket opens can inherit that socket.
//  - pthread_cancel runs no destructors, so do not cancel a thread that is in the C API.
#ifdef __APPLE__
#include "os/socket_calls.hpp"
#include "os/system.hpp"

#include <algorithm>
#include <climits>
#include <cstring>
#include <ctime>
#include <libproc.h>
#include <malloc/malloc.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <sys/random.h>
#include <vector>

extern "C" int ptrace(int request, pid_t process, caddr_t address, int data); // zig has no <sys/ptrace.h>.

namespace remora::os {

namespace {

// Without a buffer, libproc returns a size that has room to spare. It returns 0 for an error (bsd/kern/proc_info.c).
template <class Item, class Query>
std::vector<Item> list_of(Query query) {
  auto const count_in = [](int bytes) { return static_cast<std::size_t>(std::max(bytes, 0)) / sizeof(Item); };
  std::vector<Item> items(count_in(query(nullptr, 0)));
  if (!items.empty())
    items.resize(count_in(query(items.data(), static_cast<int>(items.size() * sizeof(Item)))));
  return items;
}

std::vector<::proc_fdinfo> descriptors_of(::pid_t process) {
  return list_of<::proc_fdinfo>(
      [=](void* into, int bytes) { return ::proc_pidinfo(process, PROC_PIDLISTFDS, 0, into, bytes); });
}

std::vector<::pid_t> all_processes() {
  return list_of<::pid_t>(
      [](void* into, int bytes) { return ::proc_listpids(PROC_ALL_PIDS, 0, into, bytes); });
}

// See fill_socketinfo() in bsd/kern/socket_info.c.
template <class Take>
void each_tcp_socket(::pid_t process, Take take) {
  ::proc_bsdinfo owner{};
  if (::proc_pidinfo(process, PROC_PIDTBSDINFO, 0, &owner, sizeof owner) <= 0) return;
  for (auto const& file : descriptors_of(process)) {
    if (file.proc_fdtype != PROX_FDTYPE_SOCKET) continue;
    ::socket_fdinfo socket{};
    if (::proc_pidfdinfo(process, file.proc_fd, PROC_PIDFDSOCKETINFO, &socket, sizeof socket) <= 0) continue;
    if (socket.psi.soi_kind == SOCKINFO_TCP) take(socket.psi.soi_proto.pri_tcp, owner.pbi_uid);
  }
}

std::uint16_t port_of(int in_network_order) { return ntohs(static_cast<std::uint16_t>(in_network_order)); }

// An IPv4 address is in the last four bytes, also for an IPv6 socket (in_addr_4in6 in bsd/netinet/in_pcb.h).
bool is_at(tcp_end end, ::in_sockinfo const& socket, ::in6_addr const& address, int port) {
  bool const is_ipv4 = (socket.insi_vflag & INI_IPV4) != 0;
  return port_of(port) == end.port &&
         std::ranges::equal(std::span(address.s6_addr).last(is_ipv4 ? 4 : 16), end.address);
}

} // namespace

// This is mach_continuous_time() (gen/clock_gettime.c), which libuv uses too.
std::chrono::nanoseconds time_since_boot() {
  return std::chrono::nanoseconds(::clock_gettime_nsec_np(CLOCK_MONOTONIC_RAW));
}

bool fill_random(void* into, std::size_t bytes) { return ::getentropy(into, bytes) == 0; }

// fsync(2) leaves the data in the drive's cache. Some file systems offer nothing more.
bool sync_to_disk(int file) {
  if (::fcntl(file, F_FULLFSYNC) == 0) return true;
  return (errno == ENOTSUP || errno == ENOTTY || errno == EINVAL) && ::fsync(file) == 0;
}

memory_use own_memory() {
  ::proc_taskinfo task{};
  ::proc_pidinfo(::getpid(), PROC_PIDTASKINFO, 0, &task, sizeof task);
  return {.virtual_bytes = task.pti_virtual_size, .resident_bytes = task.pti_resident_size};
}

void trim_heap() { ::malloc_zone_pressure_relief(nullptr, 0); }

void discard_pages(void*, std::size_t) {}

std::uint64_t count_descriptors() { return descriptors_of(::getpid()).size(); }

// See COMPATIBILITY in getrlimit(2).
std::uint64_t descriptors_max(std::uint64_t hard_limit) {
  return std::min<std::uint64_t>(hard_limit, OPEN_MAX);
}

void deny_debuggers() {
  constexpr int pt_deny_attach = 31; // See ptrace(2) and bsd/sys/ptrace.h.
  ::ptrace(pt_deny_attach, 0, nullptr, 0);
}

void lower_thread_priority() { ::pthread_set_qos_class_self_np(QOS_CLASS_UTILITY, 0); }

std::optional<::uid_t> peer_user(int socket) {
  ::uid_t user = 0;
  ::gid_t group = 0;
  if (::getpeereid(socket, &user, &group) != 0) return std::nullopt;
  return user;
}

// It finds only the sockets of the users that sees_listeners_of() names.
std::optional<::uid_t> loopback_user(tcp_end from, tcp_end to) {
  std::optional<::uid_t> found;
  for (auto const process : all_processes()) {
    each_tcp_socket(process, [&](::tcp_sockinfo const& tcp, ::uid_t user) {
      auto const& ends = tcp.tcpsi_ini;
      if (is_at(from, ends, ends.insi_laddr.ina_6, ends.insi_lport) &&
          is_at(to, ends, ends.insi_faddr.ina_6, ends.insi_fport))
        found = user;
    });
    if (found) break;
  }
  return found;
}

tcp_listeners find_listeners() {
  auto const processes = all_processes();
  tcp_listeners found;
  if (processes.empty()) found.problem = std::string("proc_listpids: ") + std::strerror(errno);
  for (auto const process : processes)
    each_tcp_socket(process, [&found](::tcp_sockinfo const& tcp, ::uid_t user) {
      if (tcp.tcpsi_state == TSI_S_LISTEN) found.users[port_of(tcp.tcpsi_ini.insi_lport)].insert(user);
    });
  return found;
}

// See proc_security_policy() in bsd/kern/proc_info.c.
bool sees_listeners_of(::uid_t user) { return ::geteuid() == 0 || ::geteuid() == user; }

std::optional<std::chrono::microseconds> round_trip(int socket) {
  ::tcp_connection_info info{};
  ::socklen_t size = sizeof info;
  if (::getsockopt(socket, IPPROTO_TCP, TCP_CONNECTION_INFO, &info, &size) != 0 || info.tcpi_srtt == 0)
    return std::nullopt;
  return std::chrono::milliseconds(info.tcpi_srtt);
}

void set_keepalive_times(int socket, int idle_seconds, int interval_seconds, int probes) {
  set_option(socket, IPPROTO_TCP, TCP_KEEPALIVE, idle_seconds);
  set_option(socket, IPPROTO_TCP, TCP_KEEPINTVL, interval_seconds);
  set_option(socket, IPPROTO_TCP, TCP_KEEPCNT, probes);
}

// IP_ADD_MEMBERSHIP ignores an index, and MCAST_JOIN_GROUP needs one (bsd/netinet/in_mcast.c).
bool join_ipv4_group(int socket, ::in_addr group, unsigned interface) {
  if (interface == 0) return set_option(socket, IPPROTO_IP, IP_ADD_MEMBERSHIP, ::ip_mreq{group, {}});
  ::sockaddr_in const address{sizeof(::sockaddr_in), AF_INET, 0, group, {}};
  ::group_req request{interface, {}};
  std::memcpy(&request.gr_group, &address, sizeof address);
  return set_option(socket, IPPROTO_IP, MCAST_JOIN_GROUP, request) &&
         set_option(socket, IPPROTO_IP, IP_MULTICAST_IF, ::ip_mreqn{group, {}, static_cast<int>(interface)});
}

} // namespace remora::os
#endif
