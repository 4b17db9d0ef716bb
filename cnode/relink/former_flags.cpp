// Serves programs that are linked with the flags of 0.3.0, which redirect ei's sends instead of the functions
// of transfer.cpp. ei then writes to the local socket itself, as it did in that release.
#include "remora.h"

#include <cerrno>
#include <csignal>
#include <ctime>

namespace remora::relink {

namespace {

// ei raises SIGPIPE when it writes to a closed local socket. Over TCP a program gets an error first.
template <class Send>
int without_sigpipe(Send send) {
  sigset_t pipe;
  sigset_t before;
  sigemptyset(&pipe);
  sigaddset(&pipe, SIGPIPE);
  pthread_sigmask(SIG_BLOCK, &pipe, &before);
  int const result = send();
  int const error = errno;
  timespec const at_once{};
  if (result < 0) sigtimedwait(&pipe, nullptr, &at_once);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  errno = error;
  return result;
}

} // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): The linker sets these names.
extern "C" {

decltype(ei_send_encoded_tmo) __real_ei_send_encoded_tmo;
decltype(ei_send_reg_encoded_tmo) __real_ei_send_reg_encoded_tmo;

int __wrap_ei_send_encoded_tmo(int descriptor, erlang_pid const* to, char* term, int size, unsigned ms) {
  return without_sigpipe([&] { return __real_ei_send_encoded_tmo(descriptor, to, term, size, ms); });
}

int __wrap_ei_send_reg_encoded_tmo(int descriptor, erlang_pid const* from, char const* to, char* term,
                                   int size, unsigned ms) {
  return without_sigpipe(
      [&] { return __real_ei_send_reg_encoded_tmo(descriptor, from, to, term, size, ms); });
}

int __wrap_ei_send_encoded(int descriptor, erlang_pid const* to, char* term, int size) {
  return __wrap_ei_send_encoded_tmo(descriptor, to, term, size, 0);
}

int __wrap_ei_send_reg_encoded(int descriptor, erlang_pid const* from, char const* to, char* term, int size) {
  return __wrap_ei_send_reg_encoded_tmo(descriptor, from, to, term, size, 0);
}
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming)

} // namespace remora::relink
