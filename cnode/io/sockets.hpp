// Sockets that child programs do not inherit. Asio's own open(), connect() and accept() create them without
// close-on-exec.
#pragma once

#include "io/asio.hpp"
#include "os/facilities.hpp"

#include <cerrno>
#include <unistd.h>

namespace remora::io {

// `number` is what the system call has just returned.
template <class Socket>
error_code adopt_socket(Socket& socket, typename Socket::protocol_type const& protocol, int number) {
  if (number < 0) return {errno, boost::system::system_category()};
  error_code ec;
  socket.assign(protocol, number, ec);
  if (ec) ::close(number);
  return ec;
}

template <class Socket>
error_code open_socket(Socket& socket, typename Socket::protocol_type const& protocol) {
  return adopt_socket(socket, protocol,
                      os::open_socket(protocol.family(), protocol.type(), protocol.protocol()));
}

template <class Acceptor, class Socket>
asio::awaitable<error_code> accept_socket(Acceptor& acceptor, Socket& socket) {
  error_code ec;
  auto const protocol = acceptor.local_endpoint(ec).protocol();
  if (!ec && !acceptor.non_blocking()) acceptor.non_blocking(true, ec);
  while (!ec || ec == asio::error::would_block || ec == asio::error::connection_aborted) {
    auto const [failed] = co_await acceptor.async_wait(Acceptor::wait_read, as_result);
    if (failed) co_return failed;
    ec = adopt_socket(socket, protocol, os::accept_socket(acceptor.native_handle()));
    if (!ec) break;
  }
  co_return ec;
}

} // namespace remora::io
