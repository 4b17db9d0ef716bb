#include "io/tls.hpp"

#include "base/address.hpp"
#include "base/node_name.hpp"
#include "io/clock.hpp"
#include "io/tls_verify.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <set>
#include <utility>

namespace remora::io {

namespace {

constexpr auto file_poll_period = std::chrono::seconds(1);
constexpr auto expiry_check_period = std::chrono::minutes(1);

event tls_event(io::level level, std::string name, std::string text) {
  return {.level = level, .name = std::move(name), .text = std::move(text), .fields = {}};
}

} // namespace

tls::tls(asio::io_context& context, worker& files, dist::tls_options options, tls_peers peers,
         std::function<void(event const&)> told)
    : context_(context), files_(files), options_(std::move(options)), peers_(peers), told_(std::move(told)),
      pause_(std::make_shared<asio::steady_timer>(context)) {}

tls::~tls() { pause_->cancel(); }

tls::made tls::make_contexts(dist::tls_options const& o, tls_peers peers) {
  auto server = make_tls_context(o, true);
  if (!server) return {boost::system::in_place_error, server.error()};
  auto client = make_tls_context(o, false);
  if (!client) return {boost::system::in_place_error, client.error()};
  auto out = std::make_shared<contexts>();
  out->server = std::move(*server);
  out->client = std::move(*client);
  out->of_server = own_expiry(out->server.get(), out->client.get(), tls_peers::any);
  out->of_client = own_expiry(out->client.get(), out->server.get(), tls_peers::any);
  out->first = earlier(own_expiry(out->server.get(), out->client.get(), peers),
                       own_expiry(out->client.get(), out->server.get(), peers));
  return {boost::system::in_place_value, std::move(out)};
}

std::string tls::begin() {
  std::set<std::string> paths;
  for (auto const* const side : {&options_.server, &options_.client}) {
    paths.insert({side->certfile, side->keyfile, side->cacertfile, side->crlfile, side->dhfile});
    for (auto const& other : side->more_identities) paths.insert({other.certfile, other.keyfile});
  }
  paths.erase("");
  auto stamps = read_stamps(paths); // They come first, so that no later change is missed.
  auto first = make_contexts(options_, peers_);
  if (!first) return first.error();
  now_used_ = std::move(**first);
  poll_.emplace(context_.get_executor(), files_, std::move(stamps), file_poll_period, [this] { reload(); });
  warn_of_end();
  asio::co_spawn(context_, check_periodically(), rethrow);
  return {};
}

void tls::reload() {
  file_problem_.clear();
  asio::co_spawn(context_, renew(), rethrow);
}

asio::awaitable<void> tls::check_periodically() {
  auto const pause = pause_;
  while (true) {
    pause->expires_after(expiry_check_period);
    auto [ended] = co_await pause->async_wait(as_result);
    if (ended) co_return;
    // A cause such as a lack of descriptors can end without a change of the files.
    if (!file_problem_.empty()) co_await renew();
    warn_of_end();
  }
}

// A certificate and its key are often replaced one after the other, and do not match in between.
asio::awaitable<void> tls::renew() {
  auto const read = [o = options_, peers = peers_] { return make_contexts(o, peers); };
  auto found = co_await files_.run("tls", read);
  if (!found) {
    if (std::exchange(file_problem_, found.error()) != found.error())
      told_(tls_event(level::warning, "tls_files",
                      fmt::format("{}; new connections keep using the previous files", found.error())));
    co_return;
  }
  file_problem_.clear();
  bool const other = (*found)->first != now_used_.first;
  now_used_ = std::move(**found);
  if (!other) co_return;
  told_(tls_event(level::notice, "tls_files", "new connections use another certificate"));
  warned_.reset();
  warn_of_end();
}

otp::about::certificate tls::own_certificate() const {
  auto const first = now_used_.first;
  return {.until = fmt::format("{:%Y-%m-%dT%H:%M:%SZ}", fmt::gmtime(first.at)),
          .days_left = first.seconds_left() / 86'400,
          .name = first.certificate,
          .unix_time = first.at,
          .has_expired = first.has_passed(),
          .source = first.source,
          .is_verified = verifies_peers(options_)};
}

void tls::warn_of_end() {
  auto const first = now_used_.first;
  auto const due = dist::due_warning(first.seconds_left());
  auto const* const once_expired =
      verifies_peers(options_) ? "so no node can connect" : "so peers that verify it will refuse it";
  if (due && due != warned_)
    told_(tls_event(level::warning, "certificate_ends",
                    fmt::format("this node's {}, {}; replace it", first.describe(),
                                *due == 0 ? once_expired : fmt::format("in less than {} days", *due))));
  warned_ = due;
}

tls::failure tls::explain(error_code const& ec, bool is_server, SSL* ssl) const {
  using dist::failure_cause;
  long const verdict = ssl != nullptr ? verdict_on_peer(ssl) : X509_V_OK;
  failure out{ssl != nullptr ? why_refused(ssl, ec) : describe(ec), cause_of(ec, verdict)};
  auto const& own = is_server ? now_used_.of_server : now_used_.of_client;
  // A native peer accepts some chains that have expired for a VM, and may have another reason.
  bool const is_cause = now_used_.first.has_passed() || out.cause == failure_cause::tls_expired;
  if (verdict == X509_V_OK && is_alert(ec) && own.has_passed() && is_cause)
    return {fmt::format("{}; this node's {}", out.text, own.describe()), failure_cause::tls_expired};
  if (verdict != X509_V_ERR_CERT_HAS_EXPIRED) return out;
  // A peer with the same files, such as this node's VM, shows the certificate of the other role.
  auto const& shared = is_server ? now_used_.of_client : now_used_.of_server;
  auto const refused = first_expiry(SSL_get0_verified_chain(ssl));
  if (shared.has_passed() && refused.at == shared.at && refused.certificate == shared.certificate)
    out.text += "; this node has it too, in " + shared.source;
  return out;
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
  auto refusal =
      failed ? explain(failed, dialled.empty(), ssl.get()) : failure{why_group_is_refused(ssl.get(), side)};
  out.error = std::move(refusal.text);
  out.cause = refusal.cause;
  out.is_closed_unanswered = is_closed_by_peer(failed) && BIO_number_read(SSL_get_rbio(ssl.get())) == 0;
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

base::result<expiry, std::string> own_expiry(dist::tls_options const& options, tls_peers peers) {
  auto const made = tls::make_contexts(options, peers);
  if (!made) return made.error();
  return (*made)->first;
}

} // namespace remora::io
