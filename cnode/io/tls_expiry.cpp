#include "io/tls_expiry.hpp"

#include "io/tls_context.hpp"
#include "io/tls_otp_paths.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <openssl/err.h>

#include <ctime>
#include <memory>

namespace remora::io {

namespace {

constexpr std::size_t subject_chars_max = 256; // A peer chooses the subject, and it goes into the log.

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
using owned_certificates = std::unique_ptr<STACK_OF(X509), freed_by<free_certificates>>;

certificate_list as_list(STACK_OF(X509) const* all, certificate_list front = {}) {
  for (int i = 0; i < sk_X509_num(all); ++i) front.push_back(sk_X509_value(all, i));
  return front;
}

expiry expiry_of(X509* certificate, bool is_leaf) {
  bool const is_root = !is_leaf && X509_self_signed(certificate, 0) == 1;
  auto const* const place = is_root ? "root " : is_leaf ? "" : "intermediate ";
  return {end_of(certificate), fmt::format("{}certificate {}", place, subject_of(certificate)), is_root,
          source_of(certificate)};
}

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

expiry expiry_for_openssl(X509* leaf, STACK_OF(X509) * sent, X509_STORE* trusted) {
  auto [found, is_valid] = verify_at(std::time(nullptr), leaf, sent, trusted);
  // A renewed or cross-signed issuer may take over from one that expires.
  while (is_valid) {
    auto const [later, is_still_valid] = verify_at(found.at + 1, leaf, sent, trusted);
    is_valid = is_still_valid && later.at > found.at;
    if (is_valid) found = later;
  }
  return found;
}

expiry current_identity_expiry(SSL_CTX* own, SSL_CTX const* verifier, tls_peers peers) {
  auto* const leaf = SSL_CTX_get0_certificate(own);
  STACK_OF(X509)* sent = nullptr;
  SSL_CTX_ctrl(own, SSL_CTRL_GET_CHAIN_CERTS, 0, static_cast<void*>(&sent));
  // A certfile without intermediates is completed from the side's own CAs.
  owned_certificates const authorities(X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(own)));
  auto* const store = SSL_CTX_get_cert_store(verifier);
  auto first = expiry_for_openssl(leaf, sk_X509_num(sent) > 0 ? sent : authorities.get(), store);
  if (peers == tls_peers::native || SSL_CTX_get_verify_mode(verifier) == SSL_VERIFY_NONE) return first;
  owned_certificates const trusted(X509_STORE_get1_all_certs(store));
  auto* const refused = first_refused_by_otp(as_list(sent, {leaf}), as_list(authorities.get()),
                                             as_list(trusted.get()), std::time(nullptr));
  return refused == nullptr ? first : earlier(first, expiry_of(refused, refused == leaf));
}

} // namespace

std::int64_t expiry::seconds_left() const { return at - static_cast<std::int64_t>(std::time(nullptr)); }

std::string expiry::describe() const {
  return fmt::format("{} {} on {:%Y-%m-%d %H:%M} UTC{}", certificate, has_passed() ? "expired" : "expires",
                     fmt::gmtime(at), source.empty() ? "" : fmt::format(" (in {})", source));
}

expiry earlier(expiry const& a, expiry const& b) { return b.at < a.at ? b : a; }

expiry first_expiry(STACK_OF(X509) const* chain) {
  expiry first;
  for (int depth = 0; depth < sk_X509_num(chain); ++depth)
    first = earlier(first, expiry_of(sk_X509_value(chain, depth), depth == 0));
  return first;
}

// A context has one identity for each type of key.
expiry own_expiry(SSL_CTX* own, SSL_CTX const* verifier, tls_peers peers) {
  auto* const preferred = SSL_CTX_get0_certificate(own);
  expiry first;
  for (long which = SSL_CERT_SET_FIRST; SSL_CTX_ctrl(own, SSL_CTRL_SET_CURRENT_CERT, which, nullptr) == 1;
       which = SSL_CERT_SET_NEXT)
    first = earlier(first, current_identity_expiry(own, verifier, peers));
  SSL_CTX_ctrl(own, SSL_CTRL_SELECT_CURRENT_CERT, 0, preferred);
  ERR_clear_error();
  return first;
}

} // namespace remora::io
