// The socket of one connection with one face, plain or under TLS: read what is there, write what fits, wait.
//
// OpenSSL works on the socket itself (SSL_set_fd) and not through asio::ssl::stream, which reads and writes by buffers of
// its own: what a full socket did not take would be lost there, and neither is copied here. So a connection under TLS is
// used as a plain one is. The plain way is the socket's own, after one look at a pointer.
#pragma once

#include "dist/failure_cause.hpp"
#include "io/asio.hpp"

#include <openssl/ssl.h>

#include <array>
#include <cstdint>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <tuple>

namespace remora::io {

struct ssl_free {
  void operator()(SSL* s) const { SSL_free(s); }
};
using ssl_ptr = std::unique_ptr<SSL, ssl_free>;

class stream {
public:
  explicit stream(tcp::socket plain) : socket_(std::move(plain)) {}
  // `done` has this socket, and its handshake behind it.
  stream(tcp::socket socket, ssl_ptr done)
      : socket_(std::move(socket)), tls_(std::make_unique<records>(std::move(done))) {}

  tcp::socket& socket() { return socket_; }
  bool is_open() const { return socket_.is_open(); }
  bool is_plain() const { return !tls_; }

  using read_result = std::tuple<error_code, std::size_t>;
  asio::awaitable<read_result> async_read_some(std::span<std::uint8_t> room) {
    if (tls_) return read_when_ready(room);
    return socket_.async_read_some(asio::buffer(room.data(), room.size()), as_result);
  }
  // At once, or would_block.
  std::size_t read_some(std::span<std::uint8_t> room, error_code& ec) {
    return tls_ ? read_records(room, ec) : socket_.read_some(asio::buffer(room.data(), room.size()), ec);
  }
  // Likewise. What was not taken has to come again, at the front of the next call.
  std::size_t write_some(std::span<asio::const_buffer const> parts, error_code& ec) {
    return tls_ ? write_records(parts, ec) : socket_.write_some(parts, ec);
  }
  // All of it; or why not.
  asio::awaitable<error_code> write_all(std::string_view text);
  // Until write_some() may take more.
  auto async_wait_to_write() {
    return socket_.async_wait(
        tls_ && tls_->write_wants_read ? tcp::socket::wait_read : tcp::socket::wait_write, as_result);
  }
  void end_writing(); // the other side reads that it was all, and what it sends can still be read
  // Until the other side closes; what it sends is thrown away. Whoever closes over unread bytes makes the system
  // throw away what it has still to deliver.
  asio::awaitable<void> await_end();
  void close();

  static constexpr std::size_t record_bytes = 16U << 10U; // TLS has no larger ones

private:
  struct records {
    explicit records(ssl_ptr done) : ssl(std::move(done)) {}
    ssl_ptr ssl;
    std::mutex lock; // Another thread may write while the node reads (guest_writer.hpp).
    // A peer may want another handshake on an old connection (OTP does after 2^28 records of TLS 1.2): then
    // reading may have to write first, and the other way round.
    bool read_wants_write = false;
    bool write_wants_read = false;
    std::array<std::uint8_t, record_bytes> gathered; // small pieces, for one record
  };

  asio::awaitable<read_result> read_when_ready(std::span<std::uint8_t> room);
  std::size_t read_records(std::span<std::uint8_t> room, error_code& ec);
  std::size_t write_records(std::span<asio::const_buffer const> parts, error_code& ec);

  tcp::socket socket_;
  std::unique_ptr<records> tls_;
};

bool is_here(tcp::socket const& socket); // Whether its other end is on this machine.
bool is_closed_by_peer(error_code const& ec);

// `ssl` knows its side, and what to ask of the other one. Nothing but an error: a stream can be made of the two.
asio::awaitable<error_code> shake_hands(tcp::socket& socket, SSL* ssl);
// Of that error a sentence. What was found wrong with the certificate says more.
std::string why_refused(SSL* ssl, error_code const& ec);
// What the other side says in TLS is told as its word.
std::string describe(error_code const& ec);
bool is_alert(error_code const& ec);  // Whether the peer has refused this node's TLS.
long verdict_on_peer(SSL const* ssl); // It is X509_V_OK on a side that does not verify.
// The cause behind the two sentences above.
dist::failure_cause cause_of(error_code const& ec, long verdict = X509_V_OK);

} // namespace remora::io
