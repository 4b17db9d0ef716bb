// Which certificate's expiry makes OTP refuse a chain (ssl_certificate.erl, and path_validate in ssl_handshake.erl).
//
// OpenSSL takes each issuer from its trusted certificates if it can, and prefers a current one. OTP validates the
// certificates that were sent, and replaces only a root that it trusts itself. So an old copy of a renewed CA can end the
// connections of every VM while OpenSSL still accepts the chain.
#pragma once

#include <openssl/x509.h>

#include <cstdint>
#include <vector>

namespace remora::io {

using certificate_list = std::vector<X509*>;

std::int64_t end_of(X509 const* certificate); // In seconds of Unix time.

// `own` is a certfile, with the leaf first, and `own_authorities` is the cacertfile of the same side. `trusted` is the
// peer's. Where OTP's choice of an issuer is arbitrary, the worst one counts. The result is null if no certificate of
// the path is to blame, as when the chain lacks a current root, which OpenSSL refuses too.
X509* first_refused_by_otp(certificate_list const& own, certificate_list const& own_authorities,
                           certificate_list const& trusted, std::int64_t now);

} // namespace remora::io
