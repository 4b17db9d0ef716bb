// Which certificate of a chain expires first, and how to name it to a reader.
#pragma once

#include <openssl/ssl.h>

#include <cstdint>
#include <limits>
#include <string>

namespace remora::io {

struct expiry {
  std::int64_t at = std::numeric_limits<std::int64_t>::max(); // In seconds of Unix time.
  std::string certificate{}; // Its place in the chain and its subject, as in "root certificate CN=ours".
  bool is_root = false;
  std::string source{}; // As in "the certfile node.pem". It is empty for a peer's certificate.

  std::int64_t seconds_left() const;
  bool has_passed() const { return seconds_left() <= 0; }
  // "root certificate CN=ours expired on 2027-01-31 12:00 UTC (in the certfile node.pem)"
  std::string describe() const;
  friend bool operator==(expiry const&, expiry const&) = default;
};

expiry earlier(expiry const& a, expiry const& b);

// The chain begins with its leaf.
expiry first_expiry(STACK_OF(X509) const* chain);

// A VM refuses some chains earlier than a native node does (io/tls_otp_paths.hpp).
enum class tls_peers : std::uint8_t { native, any };

// When a peer with the CAs of `verifier` stops accepting one of the certificates that `own` presents.
expiry own_expiry(SSL_CTX* own, SSL_CTX const* verifier, tls_peers peers);

} // namespace remora::io
