// Carries whole frames from the program's threads to the node.
//
// TCP takes megabytes in one write, and programs rely on that: they send from several threads without a lock, and on
// descriptors that do not block. A local socket takes far less, so the rest of a frame waits in an overflow buffer. While
// anything waits there, the socket is full, and so poll() is right at both ends.
#pragma once

#include "base/bytes.hpp"
#include "base/time.hpp"

#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <sys/types.h>
#include <sys/uio.h>

namespace remora::relink {

class send_queue {
public:
  static std::shared_ptr<send_queue> create(int program_end, std::size_t overflow_bytes_max);
  // Copies of the program's end lead to the same queue. There is none after the node has let it go.
  static std::shared_ptr<send_queue> find(int descriptor);
  send_queue(send_queue const&) = delete;
  send_queue& operator=(send_queue const&) = delete;
  ~send_queue();

  // For the program's threads. Returns 0 or an errno. The timeout and the descriptor's mode apply only while the
  // peer is behind, because ei would not have waited for the node's thread either.
  int send(int descriptor, std::span<iovec const> frame, std::optional<base::duration> timeout);

  // For the node's thread. take() appends all that was sent, and returns false at the end of the stream.
  bool take(int node_end, base::buffer& into);
  void note_peer(bool is_behind, std::uint64_t bytes_written);

private:
  struct shared_state;
  class attempt;
  send_queue(::ino_t inode, std::size_t overflow_bytes_max);

  ::ino_t inode_;
  std::size_t overflow_bytes_max_; // No further frame is added beyond it.
  ::pid_t node_process_;
  shared_state* shared_;
  std::mutex overflow_lock_;
  base::buffer overflow_;
};

} // namespace remora::relink
