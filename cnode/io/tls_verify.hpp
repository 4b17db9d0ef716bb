// Which peers are admitted under TLS, where OTP's rules differ from OpenSSL's (ssl_certificate.erl, ssl_crl_hash_dir.erl).
#pragma once

#include "dist/tls_options.hpp"

#include <openssl/ssl.h>

#include <cstddef>
#include <string>
#include <vector>

namespace remora::io {

inline constexpr std::size_t crl_bytes_max = 32U << 20U;

void set_verification(SSL_CTX* context, dist::tls_options const& options, bool is_server);
// Before each handshake. The options must outlive the connection, which may renegotiate.
void verify_by(SSL* ssl, dist::tls_options const& options);

// After the handshake. It is empty if the key exchange used a group that this version of TLS may use.
std::string why_group_is_refused(SSL* ssl, dist::tls_side const& side);

// After the handshake: the certificates that the peer sent, as DER, its own first.
std::vector<std::string> chain_of_peer(SSL* ssl);

// The hosts or the nodes in a certificate's subjectAltName.
std::vector<std::string> names_in(X509* certificate, dist::tls_names wanted);

} // namespace remora::io
