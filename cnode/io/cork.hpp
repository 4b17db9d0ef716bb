// Joins the writes that one step of the event loop makes to a socket, and delays none by more than half a millisecond.
//
// The bytes wait in the kernel. A thread can therefore push them out without touching the node, also while a
// user's function blocks the node's thread. On a system that cannot cork, each write leaves at once.
#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

namespace remora::io {

class cork {
public:
  ~cork();

  // The first write is not delayed, because it is often the only one.
  void before_write(int socket);
  // Call it at the end of the step, and before closing a socket.
  void release();

private:
  bool start_pusher();
  void push_while_corked();

  // Only the node's thread changes these. The pusher reads socket_ only while it is corked.
  int socket_ = -1;
  bool is_corked_ = false;
  bool is_stopping_ = false;
  std::mutex lock_;
  std::condition_variable changed_;
  std::thread pusher_;
};

} // namespace remora::io
