// The node's end of a pair of local sockets. The program has the other end, and may poll and close it as it likes.
#pragma once

#include "base/time.hpp"
#include "io/asio.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>

#include <functional>
#include <optional>

namespace remora::relink {

int checked(int result);          // Throws errno as std::system_error if the result is negative.
::ino_t inode_of(int descriptor); // It identifies a socket, and is 0 for anything else.
bool is_broken(int descriptor);   // A write would raise SIGPIPE.
// How long a call may block. The option is SO_SNDTIMEO or SO_RCVTIMEO.
std::optional<base::duration> patience_of(int descriptor, int option);

class local_socket {
public:
  explicit local_socket(io::asio::io_context& context) : end_(context) {}
  local_socket(local_socket const&) = delete;
  local_socket& operator=(local_socket const&) = delete;
  ~local_socket() { close(); }

  int open(); // Returns the program's end.
  void close();
  bool is_open() const { return end_.is_open(); }
  bool is_hung_up(); // The program has closed its end.
  int number() { return end_.native_handle(); }

  // `then` does not run if the socket closes first.
  using event = io::asio::posix::descriptor_base::wait_type;
  void when(event awaited, std::function<void()> then);

private:
  io::asio::posix::stream_descriptor end_;
  std::shared_ptr<void> opening_; // Handlers that are queued already see from it that the socket has closed.
};

} // namespace remora::relink
