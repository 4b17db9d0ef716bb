// What both implementations of os/facilities.hpp promise about the names of local sockets.
#include "os/facilities.hpp"
#include "os/system.hpp"

#include <doctest/doctest.h>

#include <cerrno>
#include <csignal>
#include <sys/socket.h>
#include <sys/wait.h>

namespace os_names_test {

using namespace remora;

namespace {

struct holder {
  explicit holder(std::string const& name) : claim(os::bind_name(socket.number, name)), error(errno) {}
  os::descriptor socket{os::open_socket(AF_UNIX, SOCK_STREAM, 0)};
  std::optional<os::name_claim> claim;
  int error;
};

std::string own_name() { return "test/" + std::to_string(::getpid()); }

} // namespace

TEST_CASE("local names: a name of any length has one holder, whose user is known") {
  for (auto const& name : {own_name(), own_name() + std::string(255, 'x')}) {
    holder const first(name);
    holder const second(name);
    CHECK((first.claim && !second.claim && second.error == EADDRINUSE));
    ::listen(first.socket.number, 1);
    CHECK(os::peer_user(os::descriptor(os::connect_to_name(name)).number) == ::geteuid());
  }
}

TEST_CASE("local names: the name of a killed process is free again") {
  auto const name = own_name();
  auto const child = ::fork();
  if (child == 0) {
    if (holder const killed(name); killed.claim) ::raise(SIGKILL);
    ::_exit(1);
  }
  int status = 0;
  ::waitpid(child, &status, 0);
  CHECK((WIFSIGNALED(status) && os::connect_to_name(name) < 0));
  holder const other(name + "/other");
  auto const names = os::bound_names();
  CHECK((names.contains(name + "/other") && !names.contains(name) && holder(name).claim));
}

} // namespace os_names_test
