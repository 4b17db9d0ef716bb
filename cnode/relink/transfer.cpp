// Replaces the functions of ei_portio.c through which ei writes and reads every frame, so that no timeout, thread
// or mode of the descriptor can cut a frame in two. They return 0 or an errno.
#include "c_api/call.hpp"
#include "relink/local_socket.hpp"
#include "relink/send_queue.hpp"

#include <fcntl.h>
#include <sys/socket.h>

namespace remora::relink {

namespace {

int descriptor_of(ei_socket_callbacks const* callbacks, void* context) {
  int descriptor = -1;
  callbacks->get_fd(context, &descriptor);
  return descriptor;
}

// Programs read errno too, which ei leaves as the system call has set it.
template <class Call>
int as_errno(Call call) {
  int error = 0;
  try {
    error = call();
  } catch (c_api::timed_out const&) {
    error = ETIMEDOUT;
  } catch (std::system_error const& e) {
    error = e.code().value();
  } catch (std::bad_alloc const&) {
    error = ENOMEM;
  }
  if (error != 0) errno = error;
  return error;
}

// It behaves as read() does. But a thread that sleeps in read() also wakes whenever the node takes what it has sent.
ssize_t read_after_poll(int descriptor, std::span<std::uint8_t> into) {
  auto const count = ::recv(descriptor, into.data(), into.size(), MSG_DONTWAIT);
  if (count >= 0 || (errno != EAGAIN && errno != ENOTSOCK)) return count;
  if (!patience_of(descriptor, SO_RCVTIMEO)) c_api::await_readable(descriptor, std::nullopt);
  return ::read(descriptor, into.data(), into.size());
}

// The node has all of a frame before it writes the first byte, so only that byte is subject to the timeout and the mode.
// Returns less than was asked for at the end of the stream.
std::size_t read_part(int descriptor, std::span<std::uint8_t> into, bool begins_frame, unsigned ms) {
  bool const has_timeout = begins_frame && ms != EI_SCLBK_INF_TMO;
  if (has_timeout) c_api::await_readable(descriptor, c_api::deadline_after(ms));
  std::size_t done = 0;
  while (done < into.size()) {
    auto const rest = into.subspan(done);
    auto const count =
        begins_frame ? read_after_poll(descriptor, rest) : ::read(descriptor, rest.data(), rest.size());
    if (count == 0) break;
    if (count > 0)
      done += static_cast<std::size_t>(count);
    else if (errno == EAGAIN && (!begins_frame || done > 0))
      c_api::await_readable(descriptor, std::nullopt);
    else if (errno != EINTR)
      throw std::system_error(errno, std::generic_category());
  }
  return done;
}

// ei reads the length of a frame, and then its parts, within one call of the program.
std::size_t read_of_frame(int descriptor, std::span<std::uint8_t> into, unsigned ms) {
  thread_local std::size_t unread = 0;
  auto const expected = std::exchange(unread, 0);
  bool const is_length = into.size() == sizeof(std::uint32_t) && expected != into.size();
  auto const done = read_part(descriptor, into, is_length, ms);
  if (done == into.size()) unread = is_length ? base::load_be<std::uint32_t>(into.data()) : expected - done;
  return done;
}

} // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): The linker sets these names.
extern "C" {

int __real_ei_writev_fill_ctx_t__(ei_socket_callbacks*, void*, iovec const*, int, ssize_t*, unsigned);

int __wrap_ei_writev_fill_ctx_t__(ei_socket_callbacks* callbacks, void* context, iovec const* parts,
                                  int count, ssize_t* size, unsigned ms) {
  return as_errno([&] {
    int const descriptor = descriptor_of(callbacks, context);
    auto const queue = send_queue::find(descriptor);
    // ei would raise SIGPIPE. Over TCP a program gets an error first, but not over a local socket.
    if (!queue && is_broken(descriptor)) return EPIPE;
    if (!queue) return __real_ei_writev_fill_ctx_t__(callbacks, context, parts, count, size, ms);
    std::span const frame(parts, static_cast<std::size_t>(count));
    if (ms == EI_SCLBK_INF_TMO) return queue->send(descriptor, frame, std::nullopt);
    ::fcntl(descriptor, F_SETFL, ::fcntl(descriptor, F_GETFL) & ~O_NONBLOCK); // ei leaves it blocking too.
    return queue->send(descriptor, frame, std::chrono::milliseconds(ms));
  });
}

int __wrap_ei_write_fill_ctx_t__(ei_socket_callbacks* callbacks, void* context, char const* bytes,
                                 ssize_t* size, unsigned ms) {
  iovec const whole{const_cast<char*>(bytes), static_cast<std::size_t>(*size)};
  return __wrap_ei_writev_fill_ctx_t__(callbacks, context, &whole, 1, size, ms);
}

int __wrap_ei_read_fill_ctx_t__(ei_socket_callbacks* callbacks, void* context, char* bytes, ssize_t* size,
                                unsigned ms) {
  return as_errno([&] {
    std::span const into(reinterpret_cast<std::uint8_t*>(bytes), static_cast<std::size_t>(*size));
    *size = static_cast<ssize_t>(read_of_frame(descriptor_of(callbacks, context), into, ms));
    return 0;
  });
}
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming)

} // namespace remora::relink
