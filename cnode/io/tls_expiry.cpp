#include "io/tls_expiry.hpp"

#include "io/tls_context.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <openssl/err.h>

#include <ctime>
#include <memory>

namespace remora::io {

namespace {

constexpr std::size_t subject_chars_max = 256; // A peer chooses the subject, and it goes into the log.

std::int64_t end_of(X509 const* certificate) {
  std::tm at{};
  return ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &at) == 1 ? ::timegm(&at) : 0;
}

// RFC 2253 escapes control characters, and all that are not ASCII.
std::string subject_of(X509 const* certificate) {
  std::unique_ptr<BIO, freed_by<BIO_free>> const out(BIO_new(BIO_s_mem()));
  std::string text(subject_chars_max, '\0');
  std::size_t size = 0;
  if (out && X509_NAME_print_ex(out.get(), X509_get_subject_name(certificate), 0, XN_FLAG_RFC2253) > 0)
    BIO_read_ex(out.get(), text.data(), text.size(), &size);
  return size > 0 ? text.substr(0, size) : "without a subject";
}

void free_certificates(STACK_OF(X509) * all) { sk_X509_pop_free(all, X509_free); }

// OpenSSL prefers issuers that are valid at the given time. A chain that it cannot verify is returned as far as it goes.
std::pair<expiry, bool> verify_at(std::int64_t time, X509* leaf, STACK_OF(X509) * sent, X509_STORE* trusted) {
  std::unique_ptr<X509_STORE_CTX, freed_by<X509_STORE_CTX_free>> const check(X509_STORE_CTX_new());
  if (!check || X509_STORE_CTX_init(check.get(), trusted, leaf, sent) != 1) return {};
  auto* const rules = X509_STORE_CTX_get0_param(check.get());
  X509_VERIFY_PARAM_clear_flags(rules, X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL);
  X509_VERIFY_PARAM_set_time(rules, time);
  bool const is_valid = X509_verify_cert(check.get()) == 1;
  return {first_expiry(X509_STORE_CTX_get0_chain(check.get())), is_valid};
}

expiry current_identity_expiry(SSL_CTX* own, X509_STORE* trusted) {
  // A certfile without intermediates is completed from the side's own CAs.
  std::unique_ptr<STACK_OF(X509), freed_by<free_certificates>> const authorities(
      X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(own)));
  STACK_OF(X509)* sent = nullptr;
  SSL_CTX_ctrl(own, SSL_CTRL_GET_CHAIN_CERTS, 0, static_cast<void*>(&sent));
  if (sk_X509_num(sent) <= 0) sent = authorities.get();
  auto* const leaf = SSL_CTX_get0_certificate(own);
  auto [found, is_valid] = verify_at(std::time(nullptr), leaf, sent, trusted);
  // A renewed or cross-signed issuer may take over from one that expires.
  while (is_valid) {
    auto const [later, is_still_valid] = verify_at(found.at + 1, leaf, sent, trusted);
    is_valid = is_still_valid && later.at > found.at;
    if (is_valid) found = later;
  }
  return found;
}

} // namespace

std::int64_t expiry::seconds_left() const { return at - static_cast<std::int64_t>(std::time(nullptr)); }

std::string expiry::describe() const {
  return fmt::format("{} {} on {:%Y-%m-%d %H:%M} UTC", certificate, has_passed() ? "expired" : "expires",
                     fmt::gmtime(at));
}

expiry earlier(expiry const& a, expiry const& b) { return b.at < a.at ? b : a; }

expiry first_expiry(STACK_OF(X509) const* chain) {
  expiry first;
  for (int depth = 0; depth < sk_X509_num(chain); ++depth) {
    auto* const one = sk_X509_value(chain, depth);
    bool const is_root = depth > 0 && X509_self_signed(one, 0) == 1;
    auto const* const place = is_root ? "root " : depth > 0 ? "intermediate " : "";
    first = earlier(first, {end_of(one), fmt::format("{}certificate {}", place, subject_of(one)), is_root});
  }
  return first;
}

// A context has one identity for each type of key.
expiry own_expiry(SSL_CTX* own, SSL_CTX const* verifier) {
  auto* const preferred = SSL_CTX_get0_certificate(own);
  expiry first;
  for (long which = SSL_CERT_SET_FIRST; SSL_CTX_ctrl(own, SSL_CTRL_SET_CURRENT_CERT, which, nullptr) == 1;
       which = SSL_CERT_SET_NEXT)
    first = earlier(first, current_identity_expiry(own, SSL_CTX_get_cert_store(verifier)));
  SSL_CTX_ctrl(own, SSL_CTRL_SELECT_CURRENT_CERT, 0, preferred);
  ERR_clear_error();
  return first;
}

} // namespace remora::io
