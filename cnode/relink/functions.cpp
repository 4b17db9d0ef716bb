// The functions that the linker puts in the place of ei's (relink.cmake). Those that make a connection return a local
// socket to the node. ei's own code then encodes and decodes the frames on it, so its results are the same as ever.
//
// Besides the differences from ei in cnode/doc/c_api.md, there are these:
//
//  - ei_connect_host_port, ei_xconnect_host_port: They and their _tmo forms fail as ei_connect does. Under TLS the
//    certificate must fit the name of the node that answers, and need not fit the address.
//  - Own name: It must be a valid node name. A program that would ask its peer for one, as erl_call -R does, gets a
//    random name at its first connect.
//  - Descriptors: They are close-on-exec, and have no TCP options or IP addresses. shutdown for writing ends the
//    connection.
//  - Pids: The program's pids keep its own creation, which is not the node's. VMs accept that, but other remora nodes
//    send no exit signal to a linked program.
//  - Threads: The node's thread keeps the program alive after pthread_exit in main.
//  - fork: A child can use inherited connections while its parent lives, but not a published listening socket. It
//    ends the connection if it dies while it hands a message to the node. Become a daemon before ei_publish and
//    ei_connect.
//  - The listening socket: A node has one. ei_publish, or else the first ei_accept, replaces the descriptor with a
//    local socket of the same number. Call getsockname before the replacement, and epoll_ctl after it. Its port is
//    free a moment after close.
//  - Reconnecting: A node has one connection to each peer, so close the old descriptor first. If that connection is
//    half-open, ei_connect waits for its end: 5 s, or up to --net-ticktime if messages are unwritten.
#include "c_api/call.hpp"
#include "io/clock.hpp"
#include "relink/nodes.hpp"

#include <fmt/format.h>

#include <arpa/inet.h>
#include <fcntl.h>
#include <filesystem>

namespace remora::relink {

namespace {

int failure(int result, int error) {
  erl_errno = error;
  return result;
}

// Gives failures the form of ei's. The reasons that ei has no code for go to standard error.
int with_erl_errno(std::function<int()> const& call) {
  try {
    erl_errno = 0;
    return call();
  } catch (c_api::timed_out const&) {
    return failure(ERL_ERROR, ETIMEDOUT);
  } catch (std::system_error const& e) {
    return failure(ERL_ERROR, e.code().value());
  } catch (std::exception const& e) {
    c_api::cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
    (void)std::fprintf(stderr, "remora: %s\n", e.what());
    return failure(ERL_ERROR, EIO);
  }
}

c_api::deadline deadline_of(unsigned ms) {
  return ms == 0 || ms == EI_SCLBK_INF_TMO ? c_api::deadline() : c_api::deadline_after(ms);
}

// As ei_connect.c and epmd_port.c report each step.
int connect_failure(std::string_view why) {
  if (why == "host_unknown") return failure(ERL_ERROR, EHOSTUNREACH);
  if (why == "no_epmd") return failure(ERL_NO_PORT, ECONNREFUSED);
  if (why == "not_registered" || why == "epmd_failed") return failure(ERL_NO_PORT, EIO);
  if (why == "unreachable") return failure(ERL_CONNECT_FAIL, ECONNREFUSED);
  return failure(ERL_ERROR, why == "timeout" ? ETIMEDOUT : EIO);
}

// ei would ask the first peer for a name, as `erl_call -R` does. A node needs its name before it starts.
void ensure_name(ei_cnode& identity) {
  if (identity.thisnodename[0] != 0) return;
  auto before = identity;
  auto const alive = fmt::format("c{:x}", io::entropy());
  auto const name = fmt::format("{}@{}", alive, ei_thishostname(&before));
  if (ei_connect_xinit(&identity, before.thishostname, alive.c_str(), name.c_str(), nullptr,
                       before.ei_connect_cookie, 1) != 0)
    c_api::fail("the host name is too long for a node name");
}

int connect_by(ei_cnode& identity,
               std::function<node::task<int>(relay&, node::self, std::string& why)> const& dial) {
  ensure_name(identity);
  auto const own = relay_of(identity);
  std::string why;
  int const descriptor =
      c_api::run_on_node(own->node(), [&](node::self me, node::self) { return dial(*own, me, why); });
  return descriptor >= 0 ? descriptor : connect_failure(why);
}

int connect_to(ei_cnode& identity, std::string_view name, c_api::deadline until) {
  if (!etf::is_node_text(name)) return failure(ERL_ERROR, EIO);
  return connect_by(identity, [&](relay& own, node::self me, std::string& why) {
    return own.connect(me, etf::atom(name), until, why);
  });
}

int connect_to_port(ei_cnode& identity, std::string const& host, int port, c_api::deadline until) {
  if (!etf::is_node_text(fmt::format("{}@{}", port, host))) return connect_failure("host_unknown");
  if (port < 1 || port > UINT16_MAX) return connect_failure("unreachable");
  return connect_by(identity, [&](relay& own, node::self me, std::string& why) {
    return own.connect_to_port(me, host, static_cast<std::uint16_t>(port), until, why);
  });
}

int accept_from(ei_cnode const& identity, int listener, ErlConnect* about, c_api::deadline until) {
  auto const own = relay_of(identity);
  for (;; c_api::await_readable(listener, until)) {
    c_api::cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE); // The descriptor would be lost.
    int const descriptor = c_api::run_on_node(own->node(), [&](node::self, node::self) -> node::task<int> {
      own->listen(listener);
      co_return own->accept(about);
    });
    if (descriptor >= 0) return descriptor;
    if (!until && (::fcntl(listener, F_GETFL) & O_NONBLOCK) != 0) return failure(ERL_ERROR, EAGAIN);
  }
}

// Many programs open the listening socket themselves, and give ei only its port before they poll it.
void serve_port(ei_cnode const& identity, int port) {
  c_api::cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  auto const own = relay_of(identity);
  std::error_code no_proc; // Then the first ei_accept takes the socket over.
  for (auto const& entry : std::filesystem::directory_iterator("/proc/self/fd", no_proc)) {
    int const descriptor = std::stoi(entry.path().filename());
    if (auto const address = listening_address(descriptor); !address || address->port() != port) continue;
    c_api::run_on_node(own->node(), [&](node::self, node::self) -> node::task<int> {
      if (!own->is_listening()) own->listen(descriptor);
      co_return 0;
    });
    return;
  }
}

} // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): The linker sets these names.
extern "C" {

decltype(ei_publish_tmo) __real_ei_publish_tmo;

int __wrap_ei_connect_tmo(ei_cnode* identity, char const* peer, unsigned ms) {
  return with_erl_errno([&] { return connect_to(*identity, peer, deadline_of(ms)); });
}

int __wrap_ei_accept_tmo(ei_cnode const* identity, int listener, ErlConnect* about, unsigned ms) {
  return with_erl_errno([&] { return accept_from(*identity, listener, about, deadline_of(ms)); });
}

int __wrap_ei_publish_tmo(ei_cnode* identity, int port, unsigned ms) {
  return with_erl_errno([&] {
    serve_port(*identity, port);
    return __real_ei_publish_tmo(identity, port, ms);
  });
}

int __wrap_ei_connect_host_port_tmo(ei_cnode* identity, char const* host, int port, unsigned ms) {
  return with_erl_errno([&] { return connect_to_port(*identity, host, port, deadline_of(ms)); });
}

int __wrap_ei_xconnect_host_port_tmo(ei_cnode* identity, Erl_IpAddr address, int port, unsigned ms) {
  std::array<char, INET_ADDRSTRLEN> host{};
  ::inet_ntop(AF_INET, address, host.data(), host.size());
  return __wrap_ei_connect_host_port_tmo(identity, host.data(), port, ms);
}

int __wrap_ei_connect_host_port(ei_cnode* identity, char const* host, int port) {
  return __wrap_ei_connect_host_port_tmo(identity, host, port, 0);
}

int __wrap_ei_xconnect_host_port(ei_cnode* identity, Erl_IpAddr address, int port) {
  return __wrap_ei_xconnect_host_port_tmo(identity, address, port, 0);
}

int __wrap_ei_connect(ei_cnode* identity, char const* peer) {
  return __wrap_ei_connect_tmo(identity, peer, 0);
}

int __wrap_ei_accept(ei_cnode const* identity, int listener, ErlConnect* about) {
  return __wrap_ei_accept_tmo(identity, listener, about, 0);
}

int __wrap_ei_publish(ei_cnode* identity, int port) { return __wrap_ei_publish_tmo(identity, port, 0); }
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming)

} // namespace remora::relink
