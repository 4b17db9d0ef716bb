#include "io/stream.hpp"

#include "io/tls_expiry.hpp"

#include <boost/asio/post.hpp>
#include <boost/asio/ssl/error.hpp>

#include <fmt/format.h>
#include <openssl/err.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

namespace remora::io {

namespace {

// The pieces of one write, taken from the front.
class pieces {
public:
  explicit pieces(std::span<asio::const_buffer const> parts) : parts_(parts) {}

  bool empty() const { return parts_.empty(); }
  // What the next record holds: straight from where it lies if that fills one, or if there is no more.
  std::span<std::uint8_t const> next(std::span<std::uint8_t> gathered) const {
    auto const first = front(parts_.front(), begin_);
    if (first.size() >= gathered.size() || parts_.size() == 1)
      return first.first(std::min(first.size(), gathered.size()));
    std::size_t size = 0;
    std::size_t begin = begin_;
    for (auto const& part : parts_) {
      auto const piece = front(part, std::exchange(begin, 0));
      auto const count = std::min(piece.size(), gathered.size() - size);
      std::copy_n(piece.begin(), count, gathered.begin() + static_cast<std::ptrdiff_t>(size));
      size += count;
      if (size == gathered.size()) break;
    }
    return gathered.first(size);
  }
  void take(std::size_t count) {
    begin_ += count;
    while (!parts_.empty() && begin_ >= parts_.front().size()) {
      begin_ -= parts_.front().size();
      parts_ = parts_.subspan(1);
    }
  }

private:
  static std::span<std::uint8_t const> front(asio::const_buffer const& part, std::size_t begin) {
    return std::span(static_cast<std::uint8_t const*>(part.data()), part.size()).subspan(begin);
  }

  std::span<asio::const_buffer const> parts_;
  std::size_t begin_ = 0; // of the first
};

// What the last call on `ssl`, which answered `result`, failed with; would_block for what has to wait.
error_code tls_error(SSL* ssl, int result) {
  int const system = errno;
  switch (SSL_get_error(ssl, result)) {
  case SSL_ERROR_WANT_READ:
  case SSL_ERROR_WANT_WRITE: return asio::error::would_block;
  case SSL_ERROR_ZERO_RETURN: return asio::error::eof;
  case SSL_ERROR_SYSCALL:
    if (system != 0) return {system, boost::system::system_category()};
    return asio::error::eof;
  default: return {static_cast<int>(ERR_get_error()), asio::error::get_ssl_category()};
  }
}

} // namespace

// A connection within this machine has one address at both ends.
bool is_here(tcp::socket const& socket) {
  error_code ec;
  auto const there = unmapped(socket.remote_endpoint(ec).address());
  return !ec && (there.is_loopback() || there == unmapped(socket.local_endpoint(ec).address()));
}

asio::awaitable<error_code> shake_hands(tcp::socket& socket, SSL* ssl) {
  error_code ec;
  socket.non_blocking(true, ec);
  if (ec) co_return ec;
  if (SSL_set_fd(ssl, socket.native_handle()) != 1) co_return asio::error::no_memory;
  while (true) {
    ERR_clear_error();
    errno = 0;
    int const result = SSL_do_handshake(ssl);
    if (result == 1) co_return error_code();
    ec = tls_error(ssl, result);
    if (ec != asio::error::would_block) co_return ec;
    auto const what = SSL_want_write(ssl) ? tcp::socket::wait_write : tcp::socket::wait_read;
    auto [problem] = co_await socket.async_wait(what, as_result);
    if (problem) co_return problem;
  }
}

namespace {
// Some of these rules are stricter than OTP's, so the message says how to satisfy them.
std::string_view advice_for(long verdict) {
  switch (verdict) {
  case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
  case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
  case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
  case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    return "; it must be issued under a root certificate in cacertfile. remora checks that unless the "
           "options have "
           "{verify, verify_none}";
  case X509_V_ERR_EE_KEY_TOO_SMALL:
  case X509_V_ERR_CA_KEY_TOO_SMALL:
  case X509_V_ERR_CA_MD_TOO_WEAK:
    return "; remora needs RSA keys of 2048 bits or more, and signatures with SHA-224 or better";
  case X509_V_ERR_INVALID_PURPOSE: return "; its extendedKeyUsage needs both serverAuth and clientAuth";
  case X509_V_ERR_INVALID_CA: return "; remora needs basicConstraints CA:true and keyCertSign in each issuer";
  case X509_V_ERR_UNSUPPORTED_SIGNATURE_ALGORITHM: return "; see signature_algs and signature_algs_cert";
  case X509_V_ERR_UNABLE_TO_GET_CRL: return "; crl_check needs a list from each issuer, even an empty one";
  default: return {};
  }
}

// After a failed verification, OpenSSL keeps the chain as far as it has built it.
std::string name_expired(SSL const* ssl) {
  auto const first = first_expiry(SSL_get0_verified_chain(ssl));
  if (!first.has_passed()) return {};
  return fmt::format("; {} {}", first.is_root ? "this node's trusted" : "the peer's", first.describe());
}

int openssl_reason(error_code const& ec) {
  return ERR_GET_REASON(static_cast<unsigned long>(static_cast<unsigned>(ec.value())));
}
} // namespace

bool is_alert(error_code const& ec) {
  return ec.category() == asio::error::get_ssl_category() && openssl_reason(ec) >= SSL_AD_REASON_OFFSET;
}

long verdict_on_peer(SSL const* ssl) {
  return SSL_get_verify_mode(ssl) == SSL_VERIFY_NONE ? X509_V_OK : SSL_get_verify_result(ssl);
}

dist::failure_cause cause_of(error_code const& ec, long verdict) {
  using enum dist::failure_cause;
  if (verdict == X509_V_ERR_CERT_HAS_EXPIRED || verdict == X509_V_ERR_CRL_HAS_EXPIRED) return tls_expired;
  if (verdict != X509_V_OK) return tls_refused;
  if (!is_alert(ec)) return ec.category() == asio::error::get_ssl_category() ? tls_failed : other;
  return openssl_reason(ec) == SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED ? tls_expired : tls_refused;
}

bool is_closed_by_peer(error_code const& ec) {
  return ec == asio::error::eof || ec == asio::error::connection_reset || ec == asio::error::broken_pipe;
}

std::string why_refused(SSL* ssl, error_code const& ec) {
  if (long const verdict = verdict_on_peer(ssl); verdict != X509_V_OK)
    return fmt::format("its certificate was refused: {}{}", X509_verify_cert_error_string(verdict),
                       verdict == X509_V_ERR_CERT_HAS_EXPIRED ? name_expired(ssl)
                                                              : std::string(advice_for(verdict)));
  if (ec == asio::error::eof) return "it closed the connection during the TLS handshake";
  return describe(ec);
}

std::string describe(error_code const& ec) {
  if (ec == asio::error::eof) return "the peer closed the connection";
  if (ec.category() != asio::error::get_ssl_category()) return ec.message();
  auto const code = static_cast<unsigned long>(static_cast<unsigned>(ec.value()));
  char const* const words = ERR_reason_error_string(code);
  switch (openssl_reason(ec)) {
  case SSL_R_WRONG_VERSION_NUMBER:
  case SSL_R_HTTP_REQUEST: return "it does not speak TLS, and this node does";
  case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
    return "it showed no certificate; remora needs one unless the server options have {fail_if_no_peer_cert, "
           "false}";
  case SSL_R_NO_SHARED_CIPHER:
    return "it has no cipher or curve in common with this node; without the option ciphers, remora needs "
           "ECDHE or DHE with GCM, "
           "ChaCha20 or CCM";
  case SSL_R_UNSUPPORTED_PROTOCOL:
    return "it speaks no version of TLS that this node speaks; remora needs 1.2 or 1.3, as far as versions "
           "allows them";
  default:
    return fmt::format("{}: {}", is_alert(ec) ? "it refused this node's TLS" : "TLS failed",
                       words != nullptr ? words : "no reason is given");
  }
}

std::size_t stream::read_records(std::span<std::uint8_t> room, error_code& ec) {
  std::lock_guard const hold(tls_->lock);
  auto* const ssl = tls_->ssl.get();
  std::size_t total = 0;
  do {
    std::size_t count = 0;
    ERR_clear_error();
    errno = 0;
    int const result = SSL_read_ex(ssl, room.data() + total, room.size() - total, &count);
    if (result != 1) {
      auto const problem = tls_error(ssl, result);
      tls_->read_wants_write = SSL_want_write(ssl);
      ec = total > 0 ? error_code() : problem; // which the next call finds again
      return total;
    }
    total += count;
  } while (total < room.size() && SSL_has_pending(ssl) == 1);
  ec.clear();
  return total;
}

asio::awaitable<stream::read_result> stream::read_when_ready(std::span<std::uint8_t> room) {
  for (bool waited = false;; waited = true) {
    error_code ec;
    std::size_t const count = read_records(room, ec); // OpenSSL may hold what the socket has no more
    if (ec != asio::error::would_block) {
      // A coroutine that never waits goes on before all others: one peer that always has more would be the only one served.
      if (!waited) co_await asio::post(socket_.get_executor(), asio::use_awaitable);
      co_return read_result(ec, count);
    }
    auto const what = tls_->read_wants_write ? tcp::socket::wait_write : tcp::socket::wait_read;
    auto [problem] = co_await socket_.async_wait(what, as_result);
    if (problem) co_return read_result(problem, 0);
    if (!socket_.is_open())
      co_return read_result(asio::error::operation_aborted, 0); // its number may be another's
  }
}

// After would_block OpenSSL wants the same bytes again, and at least as many. They are: the outbox only grows at its end.
std::size_t stream::write_records(std::span<asio::const_buffer const> parts, error_code& ec) {
  std::lock_guard const hold(tls_->lock);
  auto* const ssl = tls_->ssl.get();
  pieces left(parts);
  std::size_t total = 0;
  while (!left.empty()) {
    auto const record = left.next(tls_->gathered);
    std::size_t count = 0;
    ERR_clear_error();
    errno = 0;
    int const result = SSL_write_ex(ssl, record.data(), record.size(), &count);
    if (result != 1) {
      ec = tls_error(ssl, result);
      tls_->write_wants_read = SSL_want_read(ssl);
      return total;
    }
    total += count;
    left.take(count);
  }
  ec.clear();
  return total;
}

asio::awaitable<error_code> stream::write_all(std::string_view text) {
  while (!text.empty()) {
    error_code ec;
    asio::const_buffer const part(text.data(), text.size());
    text.remove_prefix(write_some({&part, 1}, ec));
    if (ec == asio::error::would_block) std::tie(ec) = co_await async_wait_to_write();
    if (ec) co_return ec;
  }
  co_return error_code();
}

void stream::end_writing() {
  if (tls_) {
    std::lock_guard const hold(tls_->lock);
    SSL_shutdown(tls_->ssl.get()); // our last word; nobody waits for the answer
    ERR_clear_error();
  }
  error_code ignored;
  socket_.shutdown(tcp::socket::shutdown_send, ignored);
}

asio::awaitable<void> stream::await_end() {
  std::array<std::uint8_t, 4096> unheard{};
  error_code end;
  while (!end) std::tie(end, std::ignore) = co_await async_read_some(unheard);
}

void stream::close() {
  if (socket_.is_open()) end_writing();
  tls_.reset();
  error_code ignored;
  socket_.close(ignored);
}

} // namespace remora::io
