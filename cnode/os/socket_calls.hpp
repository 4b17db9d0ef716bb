// Socket calls that are the same on every system.
#pragma once

#include "os/facilities.hpp"

#include <cerrno>
#include <cstddef>
#include <fcntl.h>
#include <string_view>
#include <sys/socket.h>
#include <sys/un.h>

namespace remora::os {

template <class Value>
bool set_option(int socket, int level, int name, Value const& value) {
  return ::setsockopt(socket, level, name, &value, sizeof value) == 0;
}

inline constexpr std::size_t socket_path_max = sizeof(::sockaddr_un::sun_path) - 1;

// `call` is bind() or connect().
template <class Call>
bool call_with_path(Call call, int socket, std::string_view path) {
  ::sockaddr_un address{};
  address.sun_family = AF_UNIX;
  auto const size = offsetof(::sockaddr_un, sun_path) + path.copy(address.sun_path, socket_path_max);
  return call(socket, reinterpret_cast<::sockaddr const*>(&address), static_cast<::socklen_t>(size)) == 0;
}

inline int connect_to_path(std::string_view path) {
  int const socket = open_socket(AF_UNIX, SOCK_STREAM, 0);
  if (socket < 0) return -1;
  if (::fcntl(socket, F_SETFL, O_NONBLOCK) == 0 && call_with_path(::connect, socket, path)) return socket;
  int const why = errno;
  ::close(socket);
  errno = why;
  return -1;
}

} // namespace remora::os
