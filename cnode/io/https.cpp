#include "io/https.hpp"

#include "io/files.hpp"
#include "io/http.hpp"
#include "io/resolve.hpp"
#include "io/secret_file.hpp"
#include "os/system.hpp"

#include <boost/asio/ssl/context.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <ctime>
#include <memory>
#include <optional>
#include <sys/socket.h>
#include <utility>

namespace remora::io {

namespace {

namespace http = boost::beast::http;
namespace ssl = asio::ssl;
using discovery::cause;
using response_parser = http::response_parser<http::string_body>;

constexpr std::size_t token_bytes_max = 64U << 10U;
constexpr auto watch_begins_within = std::chrono::seconds(10);
constexpr std::size_t authority_bytes_max = 1U << 20U; // some hundred certificates

discovery::failed request_failed(cause why, std::string text) {
  return {.why = why, .text = std::move(text)};
}

// A token is one word of visible characters (RFC 6750, 2.1): anything else would be a header of its own.
base::result<std::string, discovery::failed> read_token(std::string const& path) {
  using result = base::result<std::string, discovery::failed>;
  auto text = read_text_file(path, token_bytes_max, {.decodes = true});
  if (!text)
    return result(boost::system::in_place_error,
                  request_failed(cause::no_file, fmt::format("the token: {}", text.error().why)));
  while (!text->empty() && (text->back() == '\n' || text->back() == '\r' || text->back() == ' '))
    text->pop_back();
  bool const word =
      !text->empty() && std::all_of(text->begin(), text->end(), [](char c) { return c > ' ' && c < '\x7f'; });
  if (!word)
    return result(
        boost::system::in_place_error,
        request_failed(cause::no_file,
                       fmt::format("the token file {} holds no token: one word is expected", path)));
  return result(boost::system::in_place_value, std::move(*text));
}

// The connection of one request, and what it needs as long as it lives.
struct connection {
  https_server at;
  std::string token;
  ssl::context context{ssl::context::tls_client};
  std::optional<stream> tls;
  boost::beast::flat_buffer bytes;
};

discovery::failed read_problem(https_request const& r, error_code const& ec) {
  if (ec == http::error::header_limit)
    return request_failed(cause::too_large, fmt::format("{}: the answer's header is too long", r.server));
  if (ec == http::error::body_limit)
    return request_failed(cause::too_large,
                          fmt::format("{}: the answer is larger than {} bytes", r.server, r.body_bytes_max));
  bool const unsaid =
      ec.category() == asio::error::get_ssl_category() &&
      ERR_GET_REASON(static_cast<unsigned long>(ec.value())) == SSL_R_UNEXPECTED_EOF_WHILE_READING;
  bool const cut = unsaid || ec == http::error::partial_message || ec == http::error::end_of_stream;
  if (cut) return request_failed(cause::bad_answer, fmt::format("{}: the answer was cut off", r.server));
  if (ec.category() == http::make_error_code(http::error::bad_status).category())
    return request_failed(cause::bad_answer,
                          fmt::format("{}: the answer is not HTTP: {}", r.server, ec.message()));
  return request_failed(cause::network, fmt::format("{}: the connection was lost before the answer: {}",
                                                    r.server, ec.message()));
}

asio::awaitable<error_code> ask(connection& c, https_request const& r) {
  bool const v6 = c.at.host.find(':') != std::string::npos;
  auto text = fmt::format(
      "{} {} HTTP/1.1\r\nHost: {}{}{}{}\r\nAccept: application/json\r\nUser-Agent: remora\r\n"
      "Connection: close\r\n{}{}{}{}\r\n{}",
      r.method, r.target, v6 ? "[" : "", c.at.host, v6 ? "]" : "",
      c.at.port == 443 ? "" : fmt::format(":{}", c.at.port), c.token.empty() ? "" : "Authorization: Bearer ",
      c.token, c.token.empty() ? "" : "\r\n",
      r.json.empty() ? ""
                     : fmt::format("Content-Type: application/json\r\nContent-Length: {}\r\n", r.json.size()),
      r.json);
  auto const failed = co_await c.tls->write_all(text);
  wipe(text);
  wipe(c.token);
  co_return failed;
}

// Seconds or a date (RFC 9110, 10.2.3).
std::optional<base::duration> retry_after(response_parser const& parser) {
  static constexpr std::int64_t seconds_max = 86'400; // It keeps the duration from overflowing.
  std::string const text(parser.get()[http::field::retry_after]);
  std::int64_t seconds = 0;
  if (std::tm date{}; ::strptime(text.c_str(), "%a, %d %b %Y %H:%M:%S GMT", &date) != nullptr)
    seconds = ::timegm(&date) - std::time(nullptr);
  else if (std::from_chars(text.data(), text.data() + text.size(), seconds).ec != std::errc())
    return std::nullopt;
  return std::chrono::seconds(std::clamp<std::int64_t>(seconds, 0, seconds_max));
}

// What would end a line of the request, or be another one.
bool is_target(std::string const& target) {
  return target.starts_with('/') &&
         std::all_of(target.begin(), target.end(), [](char c) { return c > ' ' && c < '\x7f'; });
}

} // namespace

base::result<https_server, std::string> read_https_server(std::string const& text) {
  using result = base::result<https_server, std::string>;
  auto const bad = [&] {
    return result(boost::system::in_place_error,
                  fmt::format("{} is not a valid server; write https://HOST[:PORT]",
                              text.empty() ? "the empty text" : text));
  };
  static constexpr std::string_view scheme = "https://";
  if (!text.starts_with(scheme)) return bad();
  auto const rest = text.substr(scheme.size());
  https_server out;
  std::string port;
  if (rest.starts_with('[')) {
    auto const end = rest.find(']');
    error_code ec;
    if (end == std::string::npos) return bad();
    out.host = rest.substr(1, end - 1);
    (void)asio::ip::make_address_v6(out.host, ec);
    if (ec) return bad();
    port = rest.substr(end + 1);
  } else {
    auto const colon = rest.find(':');
    out.host = rest.substr(0, colon);
    if (colon != std::string::npos) port = rest.substr(colon);
  }
  bool const host_fits = !out.host.empty() && std::all_of(out.host.begin(), out.host.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' ||
           c == '-' || c == '_' || c == ':' || c == '%';
  });
  if (!host_fits) return bad();
  if (port.empty()) return result(boost::system::in_place_value, std::move(out));
  auto const digits = port.substr(1);
  bool const number = port.front() == ':' && !digits.empty() && digits.size() <= 5 &&
                      std::all_of(digits.begin(), digits.end(), [](char c) { return c >= '0' && c <= '9'; });
  if (!number || std::stoi(digits) < 1 || std::stoi(digits) > 65'535) return bad();
  out.port = static_cast<std::uint16_t>(std::stoi(digits));
  return result(boost::system::in_place_value, std::move(out));
}

namespace {

using opened = base::result<std::unique_ptr<connection>, discovery::failed>;

asio::awaitable<opened> open(https_request const& request, worker& files) {
  auto c = std::make_unique<connection>();
  auto const at = read_https_server(request.server);
  if (!at) co_return request_failed(cause::query_error, at.error());
  c->at = *at;
  if (!is_target(request.target))
    co_return request_failed(cause::query_error,
                             fmt::format("{} is not a valid target of a request", request.target));
  if (!request.token_file.empty()) {
    auto const read = [path = request.token_file] { return read_token(path); };
    auto found = co_await files.run(request.token_file, read);
    if (!found) co_return found.error();
    c->token = std::move(*found);
  }
  error_code ec;
  SSL_CTX_set_min_proto_version(c->context.native_handle(), TLS1_2_VERSION);
  c->context.set_verify_mode(ssl::verify_peer, ec);
  if (request.ca_file.empty()) {
    c->context.set_default_verify_paths(ec);
  } else {
    auto const read = [path = request.ca_file] {
      return read_text_file(path, authority_bytes_max, {.decodes = true});
    };
    auto const pem = co_await files.run(request.ca_file, read);
    if (!pem)
      co_return request_failed(cause::no_file, fmt::format("the CA certificate: {}", pem.error().why));
    c->context.add_certificate_authority(asio::buffer(*pem), ec);
  }
  if (ec)
    co_return request_failed(cause::no_file, fmt::format("the CA certificate {} cannot be used: {}",
                                                         request.ca_file, ec.message()));
  auto const found = co_await look_up(at->host, request.dns);
  if (found.addresses.empty())
    co_return request_failed(cause::unknown_host,
                             fmt::format("the host {} cannot be resolved: {}", at->host,
                                         found.problem ? found.problem->text : "it has no address"));
  auto reached = co_await connect_any(found.addresses, at->port);
  if (!reached.socket.is_open())
    co_return request_failed(cause::network,
                             fmt::format("{} does not accept: {}", request.server, reached.error));

  ssl_ptr tls(SSL_new(c->context.native_handle()));
  if (!tls) co_return request_failed(cause::network, "OpenSSL has no memory");
  SSL_set_connect_state(tls.get());
  (void)asio::ip::make_address(at->host, ec);
  // SSL_set_tlsext_host_name is a macro with an old cast. Literals are not sent (RFC 6066, 3).
  if (ec && SSL_ctrl(tls.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
                     const_cast<char*>(at->host.c_str())) != 1)
    co_return request_failed(cause::query_error, fmt::format("{} is not a valid host name", at->host));
  auto* const wanted = SSL_get0_param(tls.get());
  int const named = ec ? X509_VERIFY_PARAM_set1_host(wanted, at->host.data(), at->host.size())
                       : X509_VERIFY_PARAM_set1_ip_asc(wanted, at->host.c_str());
  if (named != 1) // an address with its interface, fe80::1%eth0
    co_return request_failed(cause::query_error, fmt::format("no certificate can be for {}", at->host));
  if (auto const failed = co_await shake_hands(reached.socket, tls.get()))
    co_return request_failed(
        cause::network, fmt::format("no TLS with {}: {}", request.server, why_refused(tls.get(), failed)));
  c->tls.emplace(std::move(reached.socket), std::move(tls));
  if (auto const unsent = co_await ask(*c, request)) co_return read_problem(request, unsent);
  co_return opened(boost::system::in_place_value, std::move(c));
}

} // namespace

asio::awaitable<https_answer> get_https(https_request request, worker& files) {
  auto const c = co_await open(request, files);
  if (!c) co_return c.error();
  response_parser parser;
  parser.body_limit(request.body_bytes_max);
  while (!parser.is_done())
    if (auto const failed = co_await read_http(*(*c)->tls, (*c)->bytes, parser))
      co_return read_problem(request, failed);
  co_return discovery::document{.status = parser.get().result_int(),
                                .body = std::move(parser.get().body()),
                                .retry_after = retry_after(parser)};
}

namespace {

// A watch says nothing for hours, and so does a server that has lost its power, or a path that forgot the connection: after
// a minute the kernel knows which.
void notice_silence(tcp::socket& socket) {
  error_code ignored;
  socket.set_option(asio::socket_base::keep_alive(true), ignored);
  os::set_keepalive_times(socket.native_handle(), 30, 10, 3);
}

asio::awaitable<opened> open_watch(https_request const& request, worker& files, response_parser& parser) {
  auto c = co_await open(request, files);
  if (!c) co_return c;
  notice_silence((*c)->tls->socket());
  while (!parser.is_header_done())
    if (auto const failed = co_await read_http(*(*c)->tls, (*c)->bytes, parser))
      co_return read_problem(request, failed);
  co_return c;
}

} // namespace

asio::awaitable<discovery::failed> follow_https(https_request request, worker& files,
                                                std::function<void(std::string)> heard) {
  using namespace asio::experimental::awaitable_operators;
  response_parser parser;
  asio::steady_timer limit(co_await asio::this_coro::executor, watch_begins_within);
  auto opening = open_watch(request, files, parser);
  auto begun = co_await (std::move(opening) || limit.async_wait(as_result));
  auto* const made = std::get_if<opened>(&begun);
  if (made == nullptr)
    co_return request_failed(cause::network, fmt::format("{} does not answer", request.server));
  if (!*made) co_return made->error();
  auto const& c = *made;
  parser.body_limit(boost::none); // not sooner: of a length that is told it makes room for all
  if (parser.get().result() != http::status::ok) {
    auto refusal =
        request_failed(cause::server_error,
                       fmt::format("{} answered {} to a watch", request.server, parser.get().result_int()));
    refusal.retry_after = retry_after(parser);
    co_return refusal;
  }
  asio::steady_timer gather(co_await asio::this_coro::executor);
  auto const gathered = std::make_shared<std::string>(); // outlives this, as the timer's last word may
  while (!parser.is_done()) {
    if (auto const failed = co_await read_http(*(*c)->tls, (*c)->bytes, parser))
      co_return read_problem(request, failed);
    bool const waits = !gathered->empty();
    *gathered += std::exchange(parser.get().body(), {});
    if (gathered->size() > request.body_bytes_max) co_return read_problem(request, http::error::body_limit);
    if (waits || gathered->empty()) continue;
    gather.expires_after(changes_gather);
    gather.async_wait([gathered, heard](error_code stopped) {
      if (!stopped) heard(std::exchange(*gathered, {}));
    });
  }
  co_return request_failed(cause::network, fmt::format("{} has ended the watch", request.server));
}

} // namespace remora::io
