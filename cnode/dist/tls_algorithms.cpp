#include "dist/tls_algorithms.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

namespace remora::dist {

namespace {

std::string upper_case(std::string_view text) {
  std::string out(text);
  for (auto& c : out)
    if (c >= 'a' && c <= 'z') c = static_cast<char>(c - 'a' + 'A');
  return out;
}

// How the name of a signature starts, and OpenSSL's short name of the key that makes it.
constexpr std::array<std::pair<std::string_view, std::string_view>, 7> signature_keys{{
    {"RSA+", "rsaEncryption"},
    {"RSA_PKCS1_", "rsaEncryption"},
    {"RSA_PSS_", "RSASSA-PSS"},
    {"ECDSA", "id-ecPublicKey"},
    {"DSA+", "DSA"},
    {"ED25519", "ED25519"},
    {"ED448", "ED448"},
}};

} // namespace

std::optional<std::string> cipher_name(etf::view suite) {
  auto const map = suite.map();
  if (!map) return suite.text();
  auto const part = [&](std::string_view key) {
    auto const value = map->find(key);
    return value ? value->atom_text().value_or("") : "";
  };
  auto const exchange = part("key_exchange");
  auto const cipher = part("cipher");
  auto const hash = part("mac") == "aead" ? part("prf") : part("mac");
  if (exchange.empty() || cipher.empty() || hash.empty()) return std::nullopt;
  if (exchange == "any") return upper_case(fmt::format("TLS_{}_{}", cipher, hash));
  if (cipher.find("ccm") != std::string_view::npos) // IANA names these without their hash.
    return upper_case(fmt::format("TLS_{}_WITH_{}", exchange, cipher));
  return upper_case(fmt::format("TLS_{}_WITH_{}_{}", exchange, cipher, hash));
}

std::optional<std::string> signature_name(etf::view algorithm) {
  if (auto const scheme = algorithm.atom_text()) {
    constexpr std::string_view edwards = "eddsa_";
    return std::string(scheme->starts_with(edwards) ? scheme->substr(edwards.size()) : *scheme);
  }
  auto const pair = algorithm.tuple<2>();
  auto const hash = pair ? (*pair)[0].atom_text() : std::nullopt;
  auto const key = pair ? (*pair)[1].atom_text() : std::nullopt;
  if (!hash || !key) return std::nullopt;
  return upper_case(fmt::format("{}+{}", *key, *hash == "sha" ? "sha1" : *hash));
}

bool allows_signature(std::vector<std::string> const& names, std::string_view key, std::string_view hash) {
  return std::ranges::any_of(names, [&](std::string const& one) {
    auto const name = upper_case(one);
    auto const is_its_key = [&](auto const& known) {
      return name.starts_with(known.first) && key == known.second;
    };
    return std::ranges::any_of(signature_keys, is_its_key) && (key.starts_with("ED") || name.ends_with(hash));
  });
}

} // namespace remora::dist
