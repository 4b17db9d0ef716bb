// How the program's threads wait: until a deadline, and with or without cancellation.
#pragma once

#include "base/time.hpp"

#include <cstdint>
#include <optional>
#include <pthread.h>

namespace remora::c_api {

using deadline = std::optional<base::time_point>;

deadline deadline_after(std::int64_t ms); // There is none for a negative time.

// Waits until the descriptor is readable, as a cancellation point. Throws timed_out.
void await_readable(int descriptor, deadline until);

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

} // namespace remora::c_api
