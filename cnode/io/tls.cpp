#include "io/tls.hpp"

#include "base/address.hpp"
#include "base/node_name.hpp"
#include "io/clock.hpp"
#include "io/tls_verify.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <set>

namespace remora::io {

namespace {

// Files behind a link into another folder, or on a server, change without a word.
constexpr auto renew_time = std::chrono::minutes(10);

std::int64_t end_of(X509 const* certificate) {
  std::tm at{};
  if (certificate == nullptr || ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &at) != 1) return 0;
  return ::timegm(&at);
}

std::int64_t seconds_until(std::int64_t unix_time) {
  return unix_time - static_cast<std::int64_t>(std::time(nullptr));
}

event tls_event(io::level level, std::string name, std::string text) {
  return {.level = level, .name = std::move(name), .text = std::move(text), .fields = {}};
}

} // namespace

tls::tls(asio::io_context& context, worker& files, dist::tls_options options,
         std::function<void(event const&)> told)
    : context_(context), files_(files), options_(std::move(options)), told_(std::move(told)),
      pause_(std::make_shared<asio::steady_timer>(context)) {}

tls::~tls() { pause_->cancel(); }

tls::made tls::make_contexts(dist::tls_options const& o) {
  auto server = make_tls_context(o, true);
  if (!server) return {boost::system::in_place_error, server.error()};
  auto client = make_tls_context(o, false);
  if (!client) return {boost::system::in_place_error, client.error()};
  auto out = std::make_shared<contexts>();
  out->server = std::move(*server);
  out->client = std::move(*client);
  out->until = std::min(end_of(SSL_CTX_get0_certificate(out->server.get())),
                        end_of(SSL_CTX_get0_certificate(out->client.get())));
  return {boost::system::in_place_value, std::move(out)};
}

std::string tls::begin() {
  auto first = make_contexts(options_);
  if (!first) return first.error();
  now_used_ = std::move(**first);
  std::set<std::string> paths;
  for (auto const* const side : {&options_.server, &options_.client}) {
    paths.insert({side->certfile, side->keyfile, side->cacertfile, side->crlfile, side->dhfile});
    for (auto const& other : side->more_identities) paths.insert({other.certfile, other.keyfile});
  }
  paths.erase("");
  for (auto const& path : paths)
    watches_.emplace_back(context_.get_executor(), files_, path,
                          [this] { asio::co_spawn(context_, renew(), rethrow); });
  warn_of_end();
  asio::co_spawn(context_, renew_in_time(), rethrow);
  return {};
}

void tls::reload() { asio::co_spawn(context_, renew(), rethrow); }

asio::awaitable<void> tls::renew_in_time() {
  auto const pause = pause_;
  while (true) {
    pause->expires_after(renew_time);
    auto [ended] = co_await pause->async_wait(as_result);
    if (ended) co_return;
    co_await renew();
  }
}

// A certificate is often exchanged before its key, or the other way round: between the two they do not fit, and the
// change of the second is told, too.
asio::awaitable<void> tls::renew() {
  auto const read = [o = options_] { return make_contexts(o); };
  auto found = co_await files_.run("tls", read);
  if (!found) {
    told_(tls_event(level::warning, "tls_files",
                    fmt::format("{}; new connections keep using the previous files", found.error())));
    co_return;
  }
  bool const other = (*found)->until != now_used_.until;
  now_used_ = std::move(**found);
  if (other) told_(tls_event(level::notice, "tls_files", "new connections use another certificate"));
  warn_of_end();
}

otp::about::certificate tls::own_certificate() const {
  return {.until = fmt::format("{:%Y-%m-%dT%H:%M:%SZ}", fmt::gmtime(now_used_.until)),
          .days_left = seconds_until(now_used_.until) / 86'400};
}

void tls::warn_of_end() {
  auto const left = seconds_until(now_used_.until);
  auto const due = dist::due_warning(left);
  if (due && due != warned_)
    told_(tls_event(level::warning, "certificate_ends",
                    left <= 0 ? fmt::format("this node's certificate expired on {:%Y-%m-%d %H:%M} UTC, so no "
                                            "node can connect; replace it",
                                            fmt::gmtime(now_used_.until))
                              : fmt::format("this node's certificate expires on {:%Y-%m-%d %H:%M} UTC, in "
                                            "less than {} days; replace it",
                                            fmt::gmtime(now_used_.until), *due)));
  warned_ = due;
}

asio::awaitable<tls::greeted> tls::accept(tcp::socket socket) {
  ssl_ptr ssl(SSL_new(now_used_.server.get()));
  if (ssl) SSL_set_accept_state(ssl.get());
  return greet(std::move(socket), std::move(ssl), {});
}

asio::awaitable<tls::greeted> tls::dial(tcp::socket socket, std::string node) {
  ssl_ptr ssl(SSL_new(now_used_.client.get()));
  auto name = options_.client.server_name.value_or(std::string(base::host_of(node)));
  if (ssl) SSL_set_connect_state(ssl.get());
  // SSL_set_tlsext_host_name is a macro with an old cast. Literals are not sent (RFC 6066, 3).
  if (ssl && !name.empty() && !base::read_address(name))
    SSL_ctrl(ssl.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, name.data());
  return greet(std::move(socket), std::move(ssl), std::move(node));
}

asio::awaitable<tls::greeted> tls::greet(tcp::socket socket, ssl_ptr ssl, std::string dialled) {
  auto const& side = dialled.empty() ? options_.server : options_.client;
  greeted out;
  if (!ssl) {
    out.error = "no TLS on this socket: " + last_openssl_error();
    co_return out;
  }
  verify_by(ssl.get(), options_);
  auto const failed = co_await shake_hands(socket, ssl.get());
  out.error = failed ? why_refused(ssl.get(), failed) : why_group_is_refused(ssl.get(), side);
  auto* const certificate = SSL_get0_peer_certificate(ssl.get());
  if (out.error.empty() && certificate != nullptr && side.verifies) {
    dist::certificate_names const names{.hosts = names_in(certificate, dist::tls_names::host),
                                        .nodes = names_in(certificate, dist::tls_names::node)};
    if (dialled.empty())
      out.proved = dist::names_of_caller(options_, names);
    else if (dialled.starts_with('@'))
      out.check_name = std::bind_front(dist::why_callee_is_refused, std::cref(options_), names);
    else
      out.error = dist::why_callee_is_refused(options_, names, dialled);
  }
  if (!out.error.empty()) co_return out;
  auto const* const own = SSL_CTX_get0_certificate(now_used_.client.get());
  out.chain = {.certificates = chain_of_peer(ssl.get()),
               .is_local = is_here(socket) || (certificate != nullptr && X509_cmp(certificate, own) == 0)};
  out.stream.emplace(std::move(socket), std::move(ssl));
  co_return out;
}

std::vector<std::string> own_hosts(dist::tls_options const& options) {
  auto const context = make_tls_context(options, false);
  if (!context) return {};
  return names_in(SSL_CTX_get0_certificate(context->get()), dist::tls_names::host);
}

} // namespace remora::io
