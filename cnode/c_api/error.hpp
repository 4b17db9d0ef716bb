// Failures of the C API are exceptions until guarded() turns them into return values.
#pragma once

#include <functional>
#include <stdexcept>
#include <string>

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

// Returns what `call` returns, or ERL_TIMEOUT or ERL_ERROR with the reason in remora_error(). Cancellation passes through.
int guarded(std::function<int()> const& call);

} // namespace remora::c_api
