// How a node speaks TLS to others, and OTP's own file that says so: what a VM is given by -ssl_dist_optfile is enough for
// a node beside it (ssl's ssl_dist_sup.erl and ssl.erl, "Using TLS for Erlang Distribution").
//
//   [{server, [{certfile, "/etc/tls/node.pem"}, {keyfile, "/etc/tls/node.key"}, {cacertfile, "/etc/tls/ca.pem"}]},
//    {client, [{certfile, "/etc/tls/node.pem"}, {keyfile, "/etc/tls/node.key"}, {cacertfile, "/etc/tls/ca.pem"}]}].
//
// What the file leaves out is stricter than on OTP: each side proves itself to the other. A key that would change who is
// let in, and that only Erlang can carry out, is refused; one that only tunes OTP's own program has no effect.
#pragma once

#include "base/result.hpp"
#include "base/time.hpp"
#include "etf/term.hpp"

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::dist {

enum class revocation : std::uint8_t { unchecked, peer, chain };

struct tls_identity {
  std::string certfile;
  std::string keyfile;
  std::string password;
  friend bool operator==(tls_identity const&, tls_identity const&) = default;
};

// One side of a connection: who accepts, or who dials.
struct tls_side {
  std::string certfile;   // PEM: the certificate, and those between it and the authority
  std::string keyfile;    // PEM; empty: it is in certfile
  std::string password;   // of the key
  std::string cacertfile; // PEM: whose certificates are believed
  std::string crlfile;    // PEM: revoked certificates
  std::string crldir;     // the same, a file for each authority, as `openssl rehash` names them
  revocation revoked = revocation::unchecked;
  bool verifies = true;             // the other side's certificate
  bool asks_for_certificate = true; // server: who shows none is refused
  bool tls_1_2 = true;
  bool tls_1_3 = true;
  int depth = 10;      // certificates between a peer's and its authority's; OTP's
  std::string ciphers; // OpenSSL's or IANA's names, with colons; empty: those with forward secrecy
  std::vector<tls_identity> more_identities{}; // The rest of certs_keys, for other types of keys.
  std::vector<std::string> cacerts{};          // DER. They replace cacertfile.
  std::string dhfile{};
  // Each of these four is OpenSSL's default when empty.
  std::vector<std::string> signatures{};
  std::vector<std::string> certificate_signatures{};
  std::vector<std::string> curves{}; // Of TLS 1.2.
  std::vector<std::string> groups{}; // Of TLS 1.3.
  bool crl_is_optional = false;      // A certificate passes if its issuer has no current list.
  bool client_renegotiation = true;
  bool names_authorities = true; // The server tells the client whom it trusts.
  int handshake_bytes_max = 0;   // 0: OpenSSL's limit.
  // Of the client. The name that a certificate must have instead of the peer's host; empty: any.
  std::optional<std::string> server_name{};
  std::optional<bool> matches_wildcards{}; // Of the client. If unset, it does.
  friend bool operator==(tls_side const&, tls_side const&) = default;
};

// What a certificate has to name: the host of the node's name, or the node.
enum class tls_names : std::uint8_t { host, node };

struct tls_options {
  tls_side server;
  tls_side client;
  tls_names names = tls_names::host;
  base::duration connection_age{}; // at which a connection is made anew; 0: never
  bool needs_root = false; // As in OTP, a chain must end at a root that is not the peer's own certificate.
  bool is_of_vm = false;   // A VM reads the same files, so a certificate that it would skip is an error.
  friend bool operator==(tls_options const&, tls_options const&) = default;
};

// The text of an ssl_dist_optfile. The error is a sentence, without anything of the file but its keys.
base::result<tls_options, std::string> read_dist_optfile(std::string_view text);

// The same as a term, such as a VM has made of its file and flags.
base::result<tls_options, std::string> read_dist_options(etf::view sides);
// Only server_name_indication, which a companion with files of its own still shares with its VM.
void inherit_server_name(etf::view sides, tls_options& into);

// One side has from the other what it does not say: its certificate, and its authorities.
void complete(tls_options& o);
// What is missing then; empty: nothing.
std::string find_missing(tls_options const& o);

// Of a certificate that ends in `left` seconds: the days of the last warning that is due, of 14, 3, 1 and 0.
std::optional<int> due_warning(std::int64_t left);

} // namespace remora::dist
