// What remora needs and POSIX does not offer. Each system has one file that implements all of it: system_linux.cpp and
// system_macos.cpp. A function that returns false has set errno.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <netinet/in.h>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <sys/types.h>
#include <unistd.h>

namespace remora::os {

// Nobody can set this clock, and it counts the time that the machine sleeps.
std::chrono::nanoseconds time_since_boot();

// Takes at most 256 bytes from the kernel's generator. It works before main(), and initialises no library.
bool fill_random(void* into, std::size_t bytes);

// Returns when the file or directory would survive a loss of power.
bool sync_to_disk(int file);

struct memory_use {
  std::uint64_t virtual_bytes = 0;
  std::uint64_t resident_bytes = 0;
};
memory_use own_memory();
void trim_heap(); // Returns freed memory to the system.
// Call it before freeing a large allocation, whose pages trim_heap() could miss. Its contents are lost.
void discard_pages(void* memory, std::size_t bytes);
std::uint64_t count_descriptors();
// Returns the highest soft limit of open files that the system accepts.
std::uint64_t descriptors_max(std::uint64_t hard_limit);
void deny_debuggers();
void lower_thread_priority();

// Returns the user at the other end of a local socket, as the kernel knows it.
std::optional<::uid_t> peer_user(int socket);

// Whether this is the user of this process, or root.
inline bool is_own_or_root(std::optional<::uid_t> user) { return user == ::geteuid() || user == 0U; }

struct tcp_end {
  std::span<std::uint8_t const> address; // It has 4 or 16 bytes, and is not an IPv4-mapped one.
  std::uint16_t port = 0;
};
// Returns the user whose socket is connected from one end to the other over loopback. It returns nothing if no process
// has that socket open, or if the system does not reveal its user.
std::optional<::uid_t> loopback_user(tcp_end from, tcp_end to);

using users_by_port = std::map<std::uint16_t, std::set<::uid_t>>;
struct tcp_listeners {
  users_by_port users;
  std::string problem; // If this is not empty, nothing is known.
};
tcp_listeners find_listeners();
// If this is false, find_listeners() leaves out the sockets of that user.
bool sees_listeners_of(::uid_t user);

std::optional<std::chrono::microseconds> round_trip(int socket);
void set_keepalive_times(int socket, int idle_seconds, int interval_seconds, int probes);
// Also sends on that interface. The index 0 leaves the choice to the system.
bool join_ipv4_group(int socket, ::in_addr group, unsigned interface);

} // namespace remora::os
