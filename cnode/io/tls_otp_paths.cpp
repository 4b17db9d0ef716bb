#include "io/tls_otp_paths.hpp"

#include <openssl/x509v3.h>

#include <algorithm>
#include <ctime>
#include <set>

namespace remora::io {

namespace {

using certificate_path = certificate_list; // The leaf comes first.

constexpr std::size_t paths_max = 64; // CAs that have all signed each other would give too many.

bool is_self_signed(X509* certificate) { return X509_self_signed(certificate, 0) == 1; }

bool has_signed(X509* issuer, X509* certificate) {
  return X509_check_issued(issuer, certificate) == X509_V_OK &&
         X509_verify(certificate, X509_get0_pubkey(issuer)) == 1;
}

bool has_certificate(certificate_list const& all, X509 const* wanted) {
  return std::ranges::any_of(all, [wanted](X509 const* one) { return X509_cmp(one, wanted) == 0; });
}

// Returns each way to add issuers for as long as there is one.
std::vector<certificate_path> completions(certificate_path const& start, certificate_list const& issuers) {
  std::vector<certificate_path> complete;
  std::vector<certificate_path> open{start};
  while (!open.empty() && complete.size() < paths_max) {
    auto path = std::move(open.back());
    open.pop_back();
    auto const others = open.size();
    for (auto* const issuer : issuers)
      if (!is_self_signed(path.back()) && has_signed(issuer, path.back()) && !has_certificate(path, issuer))
        open.emplace_back(path).push_back(issuer);
    if (open.size() == others) complete.push_back(std::move(path));
  }
  return complete;
}

// OTP takes a chain as it is if each certificate names the next as its issuer. Otherwise it tries each path in it. Those
// paths have their root twice, so it is validated even if it is a trusted one (path_candidate/3).
std::vector<certificate_path> paths_in(certificate_list const& sent) {
  auto const is_gap = [](X509 const* certificate, X509 const* next) {
    return X509_NAME_cmp(X509_get_issuer_name(certificate), X509_get_subject_name(next)) != 0;
  };
  if (std::ranges::adjacent_find(sent, is_gap) == sent.end()) return {sent};
  auto paths = completions({sent.front()}, sent);
  for (auto& path : paths)
    if (is_self_signed(path.back())) path.push_back(path.back());
  return paths;
}

// Returns the certificate that ends first in the longest part of the path that a current root has signed, or null.
X509* first_to_end(certificate_path path, certificate_list const& trusted, std::int64_t time) {
  if (is_self_signed(path.back()) && has_certificate(trusted, path.back())) path.pop_back();
  auto const has_signed_top = [&](X509* root) {
    return has_signed(root, path.back()) && is_self_signed(root) && end_of(root) >= time;
  };
  while (!path.empty() && std::ranges::none_of(trusted, has_signed_top)) path.pop_back();
  return path.empty() ? nullptr : std::ranges::min(path, {}, end_of);
}

// The peer completes a path with any of its own CAs that fits, and accepts a chain if it accepts one of its paths.
X509* expired_in(certificate_list const& sent, certificate_list const& trusted, std::int64_t time) {
  certificate_list ends_of_paths;
  for (auto const& path : paths_in(sent)) {
    certificate_list ends;
    for (auto const& whole : completions(path, trusted))
      if (auto* const first = first_to_end(whole, trusted, time)) ends.push_back(first);
    if (!ends.empty()) ends_of_paths.push_back(std::ranges::min(ends, {}, end_of));
  }
  if (ends_of_paths.empty()) return nullptr;
  auto* const last = std::ranges::max(ends_of_paths, {}, end_of);
  return end_of(last) < time ? last : nullptr;
}

} // namespace

std::int64_t end_of(X509 const* certificate) {
  std::tm at{};
  return ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &at) == 1 ? ::timegm(&at) : 0;
}

// The outcome changes only when a certificate ends. OTP completes a certfile that has nothing but the leaf.
X509* first_refused_by_otp(certificate_list const& own, certificate_list const& own_authorities,
                           certificate_list const& trusted, std::int64_t now) {
  auto const chains =
      own.size() == 1 ? completions(own, own_authorities) : std::vector<certificate_path>{own};
  std::set<std::int64_t> times{now};
  for (auto const* const all : {&own, &own_authorities, &trusted})
    for (auto const* const one : *all) times.insert(std::max(now, end_of(one) + 1));
  for (auto const time : times)
    for (auto const& sent : chains)
      if (auto* const expired = expired_in(sent, trusted, time)) return expired;
  return nullptr;
}

} // namespace remora::io
