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
#include <poll.h>
#include <unistd.h>

namespace remora::io {

namespace {

using protocol = asio::local::stream_protocol;

constexpr std::size_t token_chars = 32;
constexpr int answer_ms = 1'000;

// A long name is cut, so the port comes first: it alone tells apart nodes of one address.
std::string name_of(std::string const& node, std::uint16_t port) { return fmt::format("{}/{}", port, node); }

// Whoever is at the other end is of our user, or root.
bool is_of_ours(int socket) {
  auto const user = os::peer_user(socket);
  return user && (*user == ::geteuid() || *user == 0);
}

// Somebody else's socket may tell us anything; root may ask everybody.
bool may_ask(int socket) { return ::geteuid() == 0 || is_of_ours(socket); }

// 32 bytes always fit: nobody is waited for.
asio::awaitable<void> serve(protocol::acceptor acceptor, [[maybe_unused]] os::name_claim claim,
                            std::string token) {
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
    if (!is_of_ours(socket.native_handle())) continue;
    error_code ignored;
    socket.non_blocking(true, ignored);
    socket.write_some(asio::buffer(token), ignored);
  }
}

} // namespace

base::result<void, std::string> owner_socket::open(asio::io_context& context, std::string const& node,
                                                   std::uint16_t port, std::string token) {
  error_code ec;
  protocol::acceptor acceptor(context);
  ec = open_socket(acceptor, protocol());
  auto claim = ec ? std::nullopt : os::bind_name(acceptor.native_handle(), name_of(node, port));
  if (!ec && !claim) ec.assign(errno, boost::system::system_category());
  if (!ec) acceptor.listen(asio::socket_base::max_listen_connections, ec);
  if (ec)
    return {boost::system::in_place_error,
            fmt::format("the socket for its owner's programs cannot be opened: {}", ec.message())};
  asio::co_spawn(context, serve(std::move(acceptor), std::move(*claim), std::move(token)), rethrow);
  return {boost::system::in_place_value};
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
  std::string token;
  std::array<char, token_chars> part{};
  while (token.size() < token_chars) {
    ::pollfd wait{.fd = socket.number, .events = POLLIN, .revents = 0};
    if (::poll(&wait, 1, answer_ms) != 1) return failed("its socket does not answer");
    auto const count = ::read(socket.number, part.data(), token_chars - token.size());
    if (count <= 0) return failed("it runs as another user");
    token.append(part.data(), static_cast<std::size_t>(count));
  }
  return {boost::system::in_place_value, std::move(token)};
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
    descriptor const socket(os::connect_to_name(name_of(one.node, one.port)));
    if (socket.number >= 0 && may_ask(socket.number)) out.push_back(std::move(one));
  }
  return out;
}

std::string new_owner_token() { return fmt::format("{:016x}{:016x}", entropy(), entropy()); }

} // namespace remora::io
