// Writes the program's frames to the peer's socket on the sending thread, which saves two thread switches for each.
// It does so only while the node has lent it the socket (io/guest_writer.hpp).
#pragma once

#include "dist/outbox.hpp"
#include "io/guest_writer.hpp"

#include <atomic>
#include <mutex>
#include <span>
#include <sys/uio.h>

namespace remora::relink {

// What a TCP socket's send buffer can take. A frame that may fail begins only where it can be finished.
struct send_buffer {
  static send_buffer of(int socket);
  // For a frame that is larger than the buffer, a nearly empty one has to do.
  bool has_room_for(std::size_t frame_bytes) const;

  std::size_t size = 0;
  std::size_t used = 0;
};

// Returns the result of one sendmsg() that does not block, and removes from the outbox what it has written.
ssize_t write_some(int socket, dist::outbox& from);

class direct_writer {
public:
  enum class written : std::uint8_t { nothing, part, all };

  direct_writer(std::uint64_t peer_flags, std::size_t frame_bytes_max);

  // After `part`, which includes an error, the node has to take the socket back and finish the frame.
  // The result is `nothing` for a frame that is not valid, which the node then reports.
  written write(std::span<iovec const> frame);

  void lend(io::stream& lent);
  io::guest_writer::writes take_back();
  bool has_written() { return has_written_.exchange(false); }
  void close(); // Nothing is lent from now on.

private:
  bool reserve(std::size_t frame_bytes);
  written write_pushed();
  base::buffer take_pushed();

  std::size_t frame_bytes_max_;
  std::atomic<bool> has_written_ = false;
  std::mutex lock_; // It guards all that follows.
  dist::outbox out_{{}};
  io::stream* stream_ = nullptr;
  bool is_closed_ = false;
  send_buffer buffer_; // An estimate, which is never emptier than the kernel's.
  io::guest_writer::writes writes_;
};

} // namespace remora::relink
