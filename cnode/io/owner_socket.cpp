#include "io/owner_socket.hpp"

#include "io/descriptor.hpp"

#include "io/clock.hpp"
#include "io/sockets.hpp"
#include "os/facilities.hpp"
#include "os/system.hpp"

#include <fmt/format.h>

#include <array>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <fcntl.h>
#include <memory>
#include <poll.h>
#include <unistd.h>
#include <utility>

namespace remora::io {

namespace {

using protocol = asio::local::stream_protocol;

constexpr std::size_t token_chars = 32;
constexpr int answer_ms = 1'000;
constexpr auto file_check_period = std::chrono::seconds(2);

// A long name is cut, so the port comes first: it alone tells apart nodes of one address.
std::string name_of(std::string const& node, std::uint16_t port) { return fmt::format("{}/{}", port, node); }

// nodes_here() skips this name, because it does not begin with a port.
std::string commands_name_of(std::string const& node, std::uint16_t port) {
  return "c" + name_of(node, port);
}

// Reading and writing are the same for all stream sockets, and the driver ignores the failure of a TCP option.
tcp::socket as_tcp(asio::any_io_executor const& executor, int local) {
  tcp::socket out(executor);
  int const copy = ::fcntl(local, F_DUPFD_CLOEXEC, 0);
  error_code ec;
  if (copy >= 0) out.assign(tcp::v4(), copy, ec);
  if (ec) ::close(copy);
  return out;
}

// Whoever is at the other end is of our user, or root.
bool is_of_ours(int socket) { return os::is_own_or_root(os::peer_user(socket)); }

// Somebody else's socket may tell us anything; root may ask everybody.
bool may_ask(int socket) { return ::geteuid() == 0 || is_of_ours(socket); }

struct owner_listener {
  protocol::acceptor acceptor;
  std::string name;
  std::function<void(protocol::socket)> take;
  os::name_claim claim{};
};

asio::awaitable<void> serve(std::shared_ptr<owner_listener> listener) {
  auto& acceptor = listener->acceptor;
  auto const executor = co_await asio::this_coro::executor;
  while (acceptor.is_open()) {
    protocol::socket socket(executor);
    auto const ec = co_await accept_socket(acceptor, socket);
    if (ec == asio::error::operation_aborted) co_return;
    if (ec) {
      asio::steady_timer pause(executor, accept_pause);
      co_await pause.async_wait(as_result);
      continue;
    }
    if (is_of_ours(socket.native_handle())) listener->take(std::move(socket));
  }
}

error_code start_serving(std::shared_ptr<owner_listener> const& listener) {
  auto& acceptor = listener->acceptor;
  auto ec = open_socket(acceptor, protocol());
  if (ec) return ec;
  auto claim = os::bind_name(acceptor.native_handle(), listener->name);
  if (!claim) return {errno, boost::system::system_category()};
  listener->claim = std::move(*claim);
  acceptor.listen(asio::socket_base::max_listen_connections, ec);
  if (!ec) asio::co_spawn(acceptor.get_executor(), serve(listener), rethrow);
  return ec;
}

std::string describe_failure(error_code ec) {
  return "the socket for its owner's programs cannot be opened: " + os::describe_bind_error(ec.value());
}

asio::awaitable<void> keep_open(std::shared_ptr<owner_listener> listener, error_code failure,
                                owner_socket::failure_handler on_failure) {
  while (failure || !listener->claim.file.empty()) {
    asio::steady_timer pause(listener->acceptor.get_executor(), file_check_period);
    co_await pause.async_wait(as_result);
    if (!failure && ::access(listener->claim.file.c_str(), F_OK) == 0) continue;
    error_code ignored;
    listener->acceptor.close(ignored);
    listener->claim.lock.reset();
    auto const previous = std::exchange(failure, start_serving(listener));
    if (failure && failure != previous && on_failure) on_failure(describe_failure(failure));
  }
}

base::result<void, std::string> open_listener(owner_listener wanted,
                                              owner_socket::failure_handler on_failure) {
  auto const listener = std::make_shared<owner_listener>(std::move(wanted));
  auto const failure = start_serving(listener);
  asio::co_spawn(listener->acceptor.get_executor(), keep_open(listener, failure, std::move(on_failure)),
                 rethrow);
  if (failure) return {boost::system::in_place_error, describe_failure(failure)};
  return {boost::system::in_place_value};
}

// Returns nothing if the node hangs.
std::optional<std::string> read_owner_answer(int socket) {
  std::array<char, 2'048> room{};
  for (std::size_t size = 0;;) {
    ::pollfd wait{.fd = socket, .events = POLLIN, .revents = 0};
    if (::poll(&wait, 1, answer_ms) != 1) return std::nullopt;
    auto const count = ::read(socket, room.data() + size, room.size() - size);
    if (count <= 0) return std::string(room.data(), size);
    size += static_cast<std::size_t>(count);
  }
}

} // namespace

base::result<void, std::string> owner_socket::open(asio::io_context& context, std::string const& node,
                                                   std::uint16_t port, std::string token,
                                                   failure_handler on_failure) {
  // The answer always fits into the socket's buffer, so nobody is waited for.
  auto give = [answer = std::move(token) + node](protocol::socket socket) {
    error_code ignored;
    socket.non_blocking(true, ignored);
    socket.write_some(asio::buffer(answer), ignored);
  };
  return open_listener({protocol::acceptor(context), name_of(node, port), std::move(give)},
                       std::move(on_failure));
}

base::result<void, std::string> owner_socket::open_for_commands(asio::io_context& context,
                                                                std::string const& node, std::uint16_t port,
                                                                std::function<void(tcp::socket)> take) {
  auto hand_over = [take = std::move(take)](protocol::socket socket) {
    if (auto converted = as_tcp(socket.get_executor(), socket.native_handle()); converted.is_open())
      take(std::move(converted));
  };
  return open_listener({protocol::acceptor(context), commands_name_of(node, port), std::move(hand_over)}, {});
}

// Even root dials no other user's socket, because the side that connects proves the cookie first.
tcp::socket dial_owner_socket(asio::io_context& context, std::string const& node, std::uint16_t port) {
  descriptor const socket(os::connect_to_name(commands_name_of(node, port)));
  if (socket.number < 0 || !is_of_ours(socket.number)) return tcp::socket(context);
  return as_tcp(context.get_executor(), socket.number);
}

base::result<std::string, std::string> ask_owner_token(std::string const& node, std::uint16_t port) {
  auto const failed = [&](std::string const& why) {
    return base::result<std::string, std::string>(
        boost::system::in_place_error,
        fmt::format("only the owner of {} may do this: {}; run it on its machine, as its user or as root",
                    node, why));
  };
  descriptor const socket(os::connect_to_name(name_of(node, port)));
  if (socket.number < 0) return failed(fmt::format("it has no socket here ({})", std::strerror(errno)));
  if (!may_ask(socket.number)) return failed("it runs as another user");
  auto const answer = read_owner_answer(socket.number);
  if (!answer) return failed("its socket does not answer");
  if (answer->size() < token_chars) return failed("it runs as another user");
  return {boost::system::in_place_value, answer->substr(0, token_chars)};
}

std::vector<node_here> nodes_here() {
  std::vector<node_here> out;
  for (auto const& name : os::bound_names()) {
    auto const slash = name.find('/');
    node_here one;
    if (slash == std::string::npos ||
        std::from_chars(name.data(), name.data() + slash, one.port).ptr != name.data() + slash)
      continue;
    one.node = name.substr(slash + 1);
    descriptor const socket(os::connect_to_name(name));
    if (socket.number < 0 || !may_ask(socket.number)) continue;
    auto const answer = name.size() > os::uncut_name_max ? read_owner_answer(socket.number) : std::nullopt;
    if (answer && answer->size() > token_chars) one.node = answer->substr(token_chars);
    out.push_back(std::move(one));
  }
  return out;
}

std::string new_owner_token() { return fmt::format("{:016x}{:016x}", entropy(), entropy()); }

} // namespace remora::io
