// How a call from C reaches the node. It runs as a process on the node's thread while its caller waits, so it may use
// the caller's memory. Failures are exceptions until guarded() turns them into return values.
#pragma once

#include "cli/c_api_node.hpp"

#include <pthread.h>
#include <stdexcept>

namespace remora::c_api {

struct timed_out : std::runtime_error {
  timed_out() : std::runtime_error("timeout") {}
};

[[noreturn]] void fail(std::string const& why);
[[noreturn]] void fail_as_stopped();

template <class T>
T* given(T* pointer) {
  if (pointer == nullptr) fail("an argument is NULL");
  return pointer;
}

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

// Returns what `call` returns, or ERL_TIMEOUT or ERL_ERROR with the reason in remora_error(). Cancellation passes through.
int guarded(std::function<int()> const& call);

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
