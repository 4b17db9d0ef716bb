#include "io/web.hpp"

#include "base/origins.hpp"
#include "io/descriptor.hpp"
#include "io/http.hpp"
#include "io/secret_file.hpp"
#include "io/sockets.hpp"
#include "os/system.hpp"

#include <boost/asio/post.hpp>
#include <boost/beast/http/empty_body.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/status.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <list>
#include <optional>
#include <utility>
#include <vector>

namespace remora::io {

namespace {

namespace http = boost::beast::http;

std::string web_origin(tcp::socket const& socket) {
  error_code gone;
  auto const from = unmapped(socket.remote_endpoint(gone).address());
  if (gone) return {};
  auto const share = [](auto const& bytes) { return base::origin_of({bytes.data(), bytes.size()}); };
  return from.is_v4() ? share(from.to_v4().to_bytes()) : share(from.to_v6().to_bytes());
}

bool is_from_own_user(tcp::socket const& socket) {
  error_code gone;
  auto const to = socket.local_endpoint(gone);
  auto const from = gone ? to : socket.remote_endpoint(gone);
  if (gone) return false;
  auto const is_own = [&](auto const& client, auto const& server) {
    return os::is_own_or_root(
        os::loopback_user({client.to_bytes(), from.port()}, {server.to_bytes(), to.port()}));
  };
  auto const client = unmapped(from.address());
  auto const server = unmapped(to.address());
  if (client.is_v4() != server.is_v4()) return false;
  return client.is_v4() ? is_own(client.to_v4(), server.to_v4()) : is_own(client.to_v6(), server.to_v6());
}

std::string_view header(http::request<http::empty_body> const& r, http::field name) {
  auto const value = r[name];
  return {value.data(), value.size()};
}

face::request as_asked(http::request<http::empty_body> const& r, std::function<bool()> is_own_user) {
  auto const last_event = r["Last-Event-ID"];
  return {.method = {r.method_string().data(), r.method_string().size()},
          .target = {r.target().data(), r.target().size()},
          .host = header(r, http::field::host),
          .authorization = header(r, http::field::authorization),
          .accept = header(r, http::field::accept),
          .last_event = {last_event.data(), last_event.size()},
          .is_own_user = std::move(is_own_user)};
}

// What a browser may do with it: show it, and nothing that it did not get from here.
constexpr std::string_view web_guards =
    "Cache-Control: no-store\r\n"
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n"
    "X-Content-Type-Options: nosniff\r\n"
    "Cross-Origin-Resource-Policy: same-origin\r\n"
    "Referrer-Policy: no-referrer\r\n";

// Of the connection: it goes on after this one, or ends with it.
std::string web_head(face::answer const& a, bool http_1_0, bool goes_on) {
  auto const reason = http::obsolete_reason(static_cast<http::status>(a.status));
  return fmt::format("HTTP/1.{} {} {}\r\nContent-Type: {}\r\n{}{}{}", http_1_0 ? 0 : 1, a.status,
                     std::string_view(reason.data(), reason.size()), a.type, web_guards,
                     a.asks_token ? "WWW-Authenticate: Basic realm=\"remora\", charset=\"UTF-8\"\r\n" : "",
                     goes_on == !http_1_0 ? ""
                     : goes_on            ? "Connection: keep-alive\r\n"
                                          : "Connection: close\r\n");
}

} // namespace

// Outlives the server: the coroutines of its connections end when the context does.
struct web::shared : std::enable_shared_from_this<shared> {
  struct visitor {
    std::string origin;
    stream connection;
    asio::steady_timer limit; // of what it does just now
    asio::steady_timer pause; // of an answer that goes on
    std::optional<bool> has_own_user{};

    // The user of a connection never changes, and the lookup is slow on macOS.
    bool is_own_user() {
      if (!has_own_user) has_own_user = is_from_own_user(connection.socket());
      return *has_own_user;
    }
  };
  using visitor_ptr = std::shared_ptr<visitor>;

  shared(asio::io_context& a_context, handler a_handle, web_limits some)
      : context(a_context), acceptor(a_context), handle(std::move(a_handle)), limits(some) {}

  asio::io_context& context;
  tcp::acceptor acceptor;
  handler handle;
  web_limits limits;
  std::list<visitor_ptr> visitors; // the oldest first

  static asio::awaitable<void> accept(std::shared_ptr<shared> all);
  static asio::awaitable<void> serve(std::shared_ptr<shared> all, tcp::socket socket);
  static asio::awaitable<void> converse(shared& all, visitor_ptr who);
  static asio::awaitable<void> go_on(shared& all, visitor_ptr who, face::answer answer);
  static void within(std::chrono::milliseconds time, visitor_ptr who);
  void make_room();
};

void web::shared::make_room() {
  if (visitors.size() < limits.connections_max) return;
  auto const most =
      base::oldest_of_most(visitors, [](visitor_ptr const& v) { return std::string_view(v->origin); });
  (*most)->connection.close(); // its coroutine hears of it, and takes it out
  (*most)->pause.cancel();
}

// Whoever is not done by then is gone.
void web::shared::within(std::chrono::milliseconds time, visitor_ptr who) {
  auto& limit = who->limit;
  limit.expires_after(time);
  limit.async_wait([who = std::move(who)](error_code) {
    if (who->limit.expiry() <= std::chrono::steady_clock::now()) who->connection.close();
  });
}

asio::awaitable<void> web::shared::accept(std::shared_ptr<shared> all) {
  while (all->acceptor.is_open()) {
    tcp::socket socket(all->context);
    auto const ec = co_await accept_socket(all->acceptor, socket);
    if (ec == asio::error::operation_aborted) co_return;
    if (ec) { // no descriptor is left, or it was gone already
      asio::steady_timer pause(all->context, accept_pause);
      co_await pause.async_wait(as_result);
      continue;
    }
    all->make_room();
    asio::co_spawn(all->context, serve(all, std::move(socket)), rethrow);
  }
}

asio::awaitable<void> web::shared::serve(std::shared_ptr<shared> all, tcp::socket socket) {
  error_code gone;
  socket.non_blocking(true, gone);
  if (gone) co_return;
  auto origin = web_origin(socket);
  auto const who = std::make_shared<visitor>(visitor{.origin = std::move(origin),
                                                     .connection = stream(std::move(socket)),
                                                     .limit = asio::steady_timer(all->context),
                                                     .pause = asio::steady_timer(all->context)});
  auto const place = all->visitors.insert(all->visitors.end(), who);
  co_await converse(*all, who);
  all->visitors.erase(place);
  who->limit.cancel();
  who->connection.close();
}

asio::awaitable<void> web::shared::converse(shared& all, visitor_ptr who) {
  boost::beast::flat_buffer bytes;
  auto time = all.limits.request_time;
  while (true) {
    http::request_parser<http::empty_body> parser;
    parser.header_limit(static_cast<std::uint32_t>(all.limits.header_bytes_max));
    within(std::exchange(time, all.limits.idle_time), who);
    error_code unread;
    while (!unread && !parser.is_header_done()) unread = co_await read_http(who->connection, bytes, parser);
    if (unread && unread != http::error::header_limit) co_return; // gone, too slow, or no HTTP
    auto const& asked = parser.get();
    bool const goes_on = parser.is_done() && asked.keep_alive(); // what has a body is answered, and not read
    auto answer =
        unread ? face::too_long() : all.handle(as_asked(asked, std::bind_front(&visitor::is_own_user, who)));
    bool const head = !unread && asked.method() == http::verb::head;
    if (answer.more && !head) {
      auto going = go_on(all, std::move(who), std::move(answer));
      co_return co_await std::move(going);
    }
    for (std::chrono::microseconds pause(250); answer.pending;
         pause *= pause < all.limits.look_time ? 2 : 1) {
      within(all.limits.request_time, who);
      who->pause.expires_after(pause);
      co_await who->pause.async_wait(as_result);
      if (!all.acceptor.is_open() || !who->connection.is_open()) co_return;
      if (auto body = answer.pending()) answer = {.type = answer.type, .body = std::move(*body)};
    }
    auto text = web_head(answer, asked.version() == 10, goes_on);
    text += fmt::format("Content-Length: {}\r\n\r\n", answer.body.size());
    if (!head) text += answer.body;
    within(all.limits.request_time, who);
    auto const unsent = co_await who->connection.write_all(text);
    if (unsent) co_return;
    if (!goes_on) { // a body may be unread
      who->connection.end_writing();
      co_return co_await who->connection.await_end();
    }
    co_await asio::post(all.context, asio::use_awaitable); // hundreds of requests can be in one packet
  }
}

// Without a length: it ends with the connection. Whoever does not read is gone after request_time.
asio::awaitable<void> web::shared::go_on(shared& all, visitor_ptr who, face::answer answer) {
  // Without this header, nginx holds the stream back until its buffer is full.
  auto text = web_head(answer, false, false) + "X-Accel-Buffering: no\r\n\r\n" + answer.more();
  while (all.acceptor.is_open() && who->connection.is_open()) {
    if (!text.empty()) {
      within(all.limits.request_time, who);
      if (co_await who->connection.write_all(text)) co_return;
      who->limit.cancel();
    }
    who->pause.expires_after(all.limits.look_time);
    co_await who->pause.async_wait(as_result);
    text = answer.more();
  }
}

web::web(asio::io_context& context, handler handle, web_limits limits)
    : all_(std::make_shared<shared>(context, std::move(handle), limits)) {}

error_code web::open(tcp::endpoint const& at) {
  error_code ec;
  auto& a = all_->acceptor;
  ec = open_socket(a, at.protocol());
  if (!ec) a.set_option(tcp::acceptor::reuse_address(true), ec);
  if (!ec) a.bind(at, ec);
  if (!ec) a.listen(asio::socket_base::max_listen_connections, ec);
  if (!ec) asio::co_spawn(all_->context, shared::accept(all_), rethrow);
  return ec;
}

void web::stop() {
  error_code ignored;
  all_->acceptor.close(ignored);
}

std::size_t web::connections() const { return all_->visitors.size(); }

base::result<tcp::endpoint, std::string> read_web_address(std::string const& text) {
  auto const colon = text.rfind(':');
  auto const digits =
      colon == std::string::npos ? std::string_view(text) : std::string_view(text).substr(colon + 1);
  auto host = colon == std::string::npos ? std::string("127.0.0.1") : text.substr(0, colon);
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  std::uint16_t port = 0;
  auto const read = std::from_chars(digits.data(), digits.data() + digits.size(), port);
  error_code ec;
  auto const address = asio::ip::make_address(host, ec);
  if (ec || read.ec != std::errc() || read.ptr != digits.data() + digits.size() || port == 0)
    return {boost::system::in_place_error,
            fmt::format("{} is not a valid address; write PORT, ADDRESS:PORT or [IPV6]:PORT", text)};
  return {boost::system::in_place_value, tcp::endpoint(address, port)};
}

base::result<std::string, std::string> read_access_token(std::string const& path) {
  using face::access;
  using token_read = base::result<std::string, std::string>;
  auto const wrong = [](std::string why) {
    return token_read(boost::system::in_place_error, std::move(why));
  };
  auto found = read_one_secret(path, "token");
  if (!found) return wrong(found.error());
  auto* const text = &found->value;
  bool const word = std::all_of(text->begin(), text->end(), [](char c) { return c > ' ' && c < '\x7f'; });
  if (word && text->size() >= access::token_bytes_min && text->size() <= access::token_bytes_max)
    return token_read(boost::system::in_place_value, std::move(*text));
  wipe(*text);
  return wrong(fmt::format(
      "{} line {}: the token has to be one word of {} to {} characters; `openssl rand -hex 32` makes one",
      path, found->line, access::token_bytes_min, access::token_bytes_max));
}

} // namespace remora::io
