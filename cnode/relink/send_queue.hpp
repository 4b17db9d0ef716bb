// Carries whole frames from the program's threads and forked children to the peer, one at a time. As with ei, a send
// succeeds only when the kernel has all of its frame for the peer, so it outlives a crash.
//
// A sender writes the frame itself if it can (direct_writer.hpp). Otherwise it hands it to the node through the local
// socket, and waits:
//
//   idle ──sender──► offered ──node──► begun ──node, when all is written──► idle
//                       └──sender, at its time limit──► withdrawn ──node, when there is room──► idle
//
// The node begins a frame with a time limit only if the kernel has room for it, so a send that fails has sent nothing.
// The exception is a frame that is larger than the kernel's buffer. ei would leave it cut. The node finishes it, and the
// sender's retry only waits for that.
#pragma once

#include "base/time.hpp"
#include "relink/direct_writer.hpp"

#include <map>
#include <memory>
#include <optional>
#include <sys/types.h>
#include <thread>

namespace remora::relink {

class send_queue {
public:
  static std::shared_ptr<send_queue> create(int program_end, std::uint64_t peer_flags,
                                            std::size_t frame_bytes_max);
  // Copies of the program's end lead to the same queue. There is none after the node has let it go.
  static std::shared_ptr<send_queue> find(int descriptor);
  send_queue(send_queue const&) = delete;
  send_queue& operator=(send_queue const&) = delete;
  ~send_queue();

  // For the program's threads. Returns 0 or an errno. The timeout and the descriptor's mode apply only while the
  // peer is behind, because ei would not have waited for the node's thread either.
  int send(int descriptor, std::span<iovec const> frame, std::optional<base::duration> timeout);

  // The rest is for the node's thread.
  direct_writer& direct() { return direct_; }
  bool has_time_limit() const; // Of the offered frame.
  bool is_begun() const;
  bool begin(); // It returns false if the frame has been withdrawn.
  void note_behind();
  void note_progress();
  void finish();
  void wake_sender();

private:
  struct shared_state;
  class attempt;
  send_queue(::ino_t inode, std::uint64_t peer_flags, std::size_t frame_bytes_max);

  ::ino_t inode_;
  ::pid_t node_process_;
  shared_state* shared_;
  direct_writer direct_;
  std::map<std::thread::id, std::size_t> unfinished_; // Hashes of begun frames whose sends have failed.
};

} // namespace remora::relink
