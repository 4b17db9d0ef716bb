// How a call from C reaches the node. It runs as a process on the node's thread while its caller waits, so it may use
// the caller's memory.
#pragma once

#include "c_api/error.hpp"
#include "c_api/node.hpp"

#include <pthread.h>

namespace remora::c_api {

void require_usable(remora_node const* node);

// Sets whether pthread_cancel acts on this thread, for one scope. It unwinds the stack, which would abort in a destructor.
class cancel_state {
public:
  explicit cancel_state(int state) { pthread_setcancelstate(state, &before_); }
  cancel_state(cancel_state const&) = delete;
  cancel_state& operator=(cancel_state const&) = delete;
  ~cancel_state() { pthread_setcancelstate(before_, nullptr); }
  int before() const { return before_; }

private:
  int before_ = PTHREAD_CANCEL_ENABLE;
};

// `call` gets its own process, in which it may wait, and the program's, on whose behalf it acts. If the thread is
// cancelled, that process is killed first.
using node_call = std::function<node::task<int>(node::self me, node::self program)>;
int run_on_node(remora_node* node, node_call const& call);
int on_node(remora_node* node, node_call const& call); // The same within guarded().

// Valid until the calling process waits.
node::self program_of(node::self me, remora_node const& node);

// Waits until the descriptor is readable, as a cancellation point. Throws timed_out.
void await_readable(int descriptor, deadline until);

deadline deadline_after(std::int64_t ms); // There is none for a negative time.

} // namespace remora::c_api
