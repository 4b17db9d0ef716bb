// The ways in which OTP's ssl options name algorithms, translated to names that OpenSSL knows.
#pragma once

#include "etf/term.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::dist {

// A string stays as it is, in OpenSSL's or IANA's spelling. A map of ssl:cipher_suites/2 becomes IANA's name.
std::optional<std::string> cipher_name(etf::view suite);

// `{sha256, ecdsa}` becomes ECDSA+SHA256, and a scheme such as rsa_pss_rsae_sha256 keeps its name.
std::optional<std::string> signature_name(etf::view algorithm);

// Whether one of these signature names covers a certificate's signature. `key` and `hash` are OpenSSL's short names, such as
// rsaEncryption and SHA256.
bool allows_signature(std::vector<std::string> const& names, std::string_view key, std::string_view hash);

} // namespace remora::dist
