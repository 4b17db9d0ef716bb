#include "io/tls_verify.hpp"

#include "base/address.hpp"
#include "dist/tls_algorithms.hpp"
#include "io/files.hpp"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <set>
#include <strings.h>

namespace remora::io {

namespace {

constexpr int crls_per_issuer_max = 1'000;

std::string text_of(ASN1_STRING const* s) {
  auto const* const bytes = ASN1_STRING_get0_data(s);
  return {reinterpret_cast<char const*>(bytes), static_cast<std::size_t>(ASN1_STRING_length(s))};
}

std::string common_name(X509_NAME const* name) {
  int const at = X509_NAME_get_index_by_NID(name, NID_commonName, -1);
  return at < 0 ? std::string() : text_of(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, at)));
}

std::string address_text_of(ASN1_OCTET_STRING const* bytes) {
  auto const text = text_of(bytes);
  if (text.size() != 4 && text.size() != 16) return {};
  base::ip_address out{.v6 = text.size() == 16};
  std::transform(text.begin(), text.end(), out.bytes.begin(),
                 [](char c) { return static_cast<std::uint8_t>(c); });
  return base::write_address(out);
}

SSL* connection_of(X509_STORE_CTX const* check) {
  return static_cast<SSL*>(X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx()));
}

dist::tls_options const& options_of(SSL const* ssl) {
  return *static_cast<dist::tls_options const*>(SSL_get_app_data(ssl));
}
dist::tls_side const& side_of(SSL const* ssl) {
  return SSL_is_server(ssl) == 1 ? options_of(ssl).server : options_of(ssl).client;
}

X509_CRL* parse_crl(std::string const& bytes) {
  auto const* der = base::as_bytes(bytes).data();
  if (auto* const list = d2i_X509_CRL(nullptr, &der, static_cast<long>(bytes.size()))) return list;
  auto* const text = BIO_new_mem_buf(bytes.data(), static_cast<int>(bytes.size()));
  auto* const list = PEM_read_bio_X509_CRL(
      text, nullptr, [](char*, int, int, void*) { return 0; }, nullptr);
  BIO_free(text);
  ERR_clear_error();
  return list;
}

// Like OTP, it reads the directory for each handshake. OpenSSL's own lookup would keep the first list that it found.
STACK_OF(X509_CRL) * find_crls(X509_STORE_CTX const* check, X509_NAME const* issuer) {
  auto* lists = X509_STORE_CTX_get1_crls(check, issuer);
  auto const* const ssl = connection_of(check);
  if (ssl == nullptr || side_of(ssl).crldir.empty()) return lists;
  if (lists == nullptr) lists = sk_X509_CRL_new_null();
  auto const hash = X509_NAME_hash_ex(issuer, nullptr, nullptr, nullptr);
  for (int number = 0; number < crls_per_issuer_max; ++number) {
    auto const bytes =
        read_text_file(fmt::format("{}/{:08x}.r{}", side_of(ssl).crldir, hash, number), crl_bytes_max);
    if (!bytes) break;
    // Of two lists from the same second, OpenSSL takes the first, and OTP the one with the higher number.
    if (auto* const list = parse_crl(*bytes); list != nullptr && sk_X509_CRL_unshift(lists, list) <= 0)
      X509_CRL_free(list);
  }
  return lists;
}

bool is_revocation_unknown(int error) {
  return error == X509_V_ERR_UNABLE_TO_GET_CRL || error == X509_V_ERR_CRL_HAS_EXPIRED ||
         error == X509_V_ERR_CRL_NOT_YET_VALID || error == X509_V_ERR_DIFFERENT_CRL_SCOPE;
}

bool has_allowed_signature(X509* certificate, dist::tls_side const& side) {
  auto const& allowed = side.certificate_signatures.empty() ? side.signatures : side.certificate_signatures;
  int hash = NID_undef;
  int key = NID_undef;
  return allowed.empty() || (X509_get_signature_info(certificate, &hash, &key, nullptr, nullptr) == 1 &&
                             dist::allows_signature(allowed, OBJ_nid2sn(key), OBJ_nid2sn(hash)));
}

// OpenSSL calls it for each fault, and for each certificate that passes.
int verify_like_otp(int passes, X509_STORE_CTX* check) {
  auto const* const ssl = connection_of(check);
  auto const conclude = [check](int error) {
    X509_STORE_CTX_set_error(check, error);
    return error == X509_V_OK ? 1 : 0;
  };
  if (passes == 0)
    return side_of(ssl).crl_is_optional && is_revocation_unknown(X509_STORE_CTX_get_error(check))
               ? conclude(X509_V_OK)
               : 0;
  int const length = sk_X509_num(X509_STORE_CTX_get0_chain(check));
  if (length == 1 && options_of(ssl).needs_root) return conclude(X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT);
  bool const is_anchor = X509_STORE_CTX_get_error_depth(check) == length - 1;
  if (!is_anchor && !has_allowed_signature(X509_STORE_CTX_get_current_cert(check), side_of(ssl)))
    return conclude(X509_V_ERR_UNSUPPORTED_SIGNATURE_ALGORITHM);
  return 1;
}

} // namespace

void set_verification(SSL_CTX* context, dist::tls_options const& options, bool is_server) {
  auto const& side = is_server ? options.server : options.client;
  if (!side.verifies) return SSL_CTX_set_verify(context, SSL_VERIFY_NONE, nullptr);
  bool const needs_certificate = is_server && side.asks_for_certificate;
  SSL_CTX_set_verify(context,
                     needs_certificate ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : SSL_VERIFY_PEER,
                     verify_like_otp);
  SSL_CTX_set_verify_depth(context, side.depth);
  auto* const store = SSL_CTX_get_cert_store(context);
  if (!options.needs_root) X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
  if (side.revoked != dist::revocation::unchecked) X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK);
  if (side.revoked == dist::revocation::chain) X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK_ALL);
  X509_STORE_set_lookup_crls(store, find_crls);
}

void verify_by(SSL* ssl, dist::tls_options const& options) {
  SSL_set_ex_data(ssl, 0, const_cast<dist::tls_options*>(&options)); // NOLINT(*-const-cast): it is only read.
}

std::string why_group_is_refused(SSL* ssl, dist::tls_side const& side) {
  bool const is_1_3 = SSL_version(ssl) == TLS1_3_VERSION;
  auto const& allowed = is_1_3 ? side.groups : side.curves;
  if (allowed.empty() || (!is_1_3 && SSL_CIPHER_get_kx_nid(SSL_get_current_cipher(ssl)) != NID_kx_ecdhe))
    return {};
  char const* const used = SSL_group_to_name(ssl, static_cast<int>(SSL_get_negotiated_group(ssl)));
  auto const is_used = [used](std::string const& name) { return ::strcasecmp(name.c_str(), used) == 0; };
  if (used != nullptr && std::ranges::any_of(allowed, is_used)) return {};
  return fmt::format("its key exchange uses {}, which is not in {}",
                     used != nullptr ? used : "an unknown group", is_1_3 ? "supported_groups" : "eccs");
}

std::vector<std::string> chain_of_peer(SSL* ssl) {
  std::vector<std::string> chain;
  auto const add = [&chain](X509 const* certificate) {
    auto& der =
        chain.emplace_back(static_cast<std::size_t>(std::max(i2d_X509(certificate, nullptr), 0)), '\0');
    auto* into = reinterpret_cast<unsigned char*>(der.data());
    if (!der.empty()) i2d_X509(certificate, &into);
  };
  // On a server, OpenSSL's list lacks the peer's own certificate.
  if (auto const* const own = SSL_get0_peer_certificate(ssl); own != nullptr && SSL_is_server(ssl) == 1)
    add(own);
  auto const* const sent = SSL_get_peer_cert_chain(ssl);
  for (int i = 0; i < sk_X509_num(sent); ++i) add(sk_X509_value(sent, i));
  return chain;
}

// As inet_tls_dist:cert_nodes/1 reads them: each commonName of a directoryName is a node's, at each of the hosts.
std::vector<std::string> names_in(X509* certificate, dist::tls_names wanted) {
  std::set<std::string> hosts;
  std::set<std::string> names;
  auto* const all =
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr));
  for (int i = 0; i < sk_GENERAL_NAME_num(all); ++i) {
    auto const* const one = sk_GENERAL_NAME_value(all, i);
    if (one->type == GEN_DNS) hosts.insert(text_of(one->d.dNSName));
    if (one->type == GEN_IPADD) hosts.insert(address_text_of(one->d.iPAddress));
    if (one->type == GEN_DIRNAME) names.insert(common_name(one->d.directoryName));
  }
  GENERAL_NAMES_free(all);
  // No part of a name has an @ or a zero, which would make it another one.
  auto const odd = [](std::string const& s) {
    return s.empty() || s.find('@') != std::string::npos || s.find('\0') != std::string::npos;
  };
  std::erase_if(hosts, odd);
  std::erase_if(names, odd);
  if (wanted == dist::tls_names::host) return {hosts.begin(), hosts.end()};
  std::vector<std::string> nodes;
  for (auto const& name : names)
    for (auto const& host : hosts) nodes.push_back(fmt::format("{}@{}", name, host));
  return nodes;
}

} // namespace remora::io
