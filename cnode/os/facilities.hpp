// What POSIX can do, and Linux does better. facilities_linux.cpp implements it for Linux. facilities_posix.cpp does so for other
// systems, and for Linux with the CMake option REMORA_POSIX, so that the tests can run it. Failures set errno.
#pragma once

#include "os/descriptor.hpp"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace remora::os {

// These are socket() and accept(), for sockets that child programs do not inherit.
int open_socket(int family, int type, int protocol);
int accept_socket(int listener);

// A flag that poll() can wait for. It may be raised twice, or lowered in vain.
class pollable_flag {
public:
  pollable_flag(); // Throws std::system_error without a free descriptor.
  pollable_flag(pollable_flag const&) = delete;
  pollable_flag& operator=(pollable_flag const&) = delete;
  ~pollable_flag();

  int descriptor() const { return read_end_; } // It is readable while the flag is raised.
  void raise() const;
  void lower() const;

private:
  int read_end_ = -1;
  int write_end_ = -1;
};

// ---- Names of local sockets. A name has one holder, and is free again however that process ends. Long names are cut.

inline constexpr std::size_t uncut_name_max = 79;

// Keep it as long as the socket.
struct name_claim {
  std::unique_ptr<descriptor> lock;
  std::string file; // A cleaner of /tmp may remove it. It is empty where names are not files.
};
std::optional<name_claim> bind_name(int socket, std::string const& name);
std::string describe_bind_error(int error);
// Returns a non-blocking socket, or -1. It does not wait for a holder that accepts nothing.
int connect_to_name(std::string const& name);
// The holders of some may have ended.
std::set<std::string> bound_names();
// Processes of one machine compete for the same names if this number is equal.
std::uint64_t name_scope();

// ---- The end of the parent, which holds the other end of standard input

// Waits until the other end has closed, and reads nothing. Returns false if the descriptor cannot tell.
bool await_hangup(int input);
// Sends this process SIGCONT then, because a stopped process would not notice. Call it before starting threads.
bool continue_when_orphaned();

// ---- Changes in a directory

struct directory_event {
  enum class kind : std::uint8_t { created, changed, overflow, directory_gone };
  kind what;
  std::string name;
};
// Returns a non-blocking descriptor, or -1. After ENOSYS the caller must compare the files itself.
int open_directory_events();
bool watch_directory(int events, std::string const& path);
std::vector<directory_event> parse_directory_events(std::string_view bytes);

// ---- Tuning. POSIX has none of it, and only speed depends on it.

void push_output(int socket); // The kernel tries at once to send what it has.
// TCP doubles its pauses otherwise, so a partition of 3.3 s would silence a connection for 6.6 s.
// Turn it off while the socket is stalled: the kernel gives up after 15 probes, however short the pauses.
void retransmit_each_second(int socket, bool is_on);
// A stalled socket has data but cannot send any, for lack of a route or of room at the peer.
enum class tcp_output : std::uint8_t { empty, in_flight, stalled };
tcp_output output_of(int socket); // It is always empty where retransmit_each_second does nothing.
void prefer_huge_pages(void* memory, std::size_t bytes);

} // namespace remora::os
