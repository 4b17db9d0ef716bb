// Builds the OpenSSL context of one side of the distribution: reads its files, and applies its versions and algorithms.
#pragma once

#include "base/result.hpp"
#include "dist/tls_options.hpp"

#include <openssl/ssl.h>

#include <memory>
#include <string>

namespace remora::io {

template <auto Free>
struct freed_by {
  template <class T>
  void operator()(T* object) const {
    Free(object);
  }
};
using tls_context = std::unique_ptr<SSL_CTX, freed_by<SSL_CTX_free>>;

// It reads files, so it may block. The error is a sentence that names the file or the option.
base::result<tls_context, std::string> make_tls_context(dist::tls_options const& options, bool is_server);

// Where a context has read a certificate, as in "the certfile /etc/tls/node.pem". It is empty for a peer's.
std::string source_of(X509* certificate);

std::string last_openssl_error();

} // namespace remora::io
