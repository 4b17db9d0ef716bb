#include "io/tls_context.hpp"

#include "base/text_file.hpp"
#include "io/secret_file.hpp"
#include "io/tls_verify.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include <algorithm>
#include <optional>
#include <sstream>
#include <utility>
#include <vector>

namespace remora::io {

namespace {

// The suites of TLS 1.2 that have forward secrecy and no known attacks (RFC 9325, 4.2). OTP offers all of them.
constexpr char const* default_ciphers =
    "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AESCCM:DHE+AESGCM:DHE+CHACHA20:DHE+AESCCM";
constexpr std::size_t tls_read_bytes = 64U << 10U; // Several records with one read.
constexpr std::size_t pem_bytes_max = 4U << 20U;

using tls_problem = std::optional<std::string>;
using certificate_ptr = std::unique_ptr<X509, freed_by<X509_free>>;
using key_ptr = std::unique_ptr<EVP_PKEY, freed_by<EVP_PKEY_free>>;

std::string_view why_no_block(std::string_view text) {
  auto const content = base::trim(text);
  if (content.empty()) return "is empty";
  if (text.size() > 1 && text[0] == '\x30' &&
      (text[1] == '\x77' || static_cast<unsigned char>(text[1]) > 0x7FU ||
       static_cast<unsigned char>(text[1]) == text.size() - 2))
    return "is binary DER or PKCS #12, not PEM; convert it, for example with `openssl x509 -inform DER`";
  if (content.starts_with("LS0tLS1CRUdJT"))
    return "is PEM that was encoded once more; decode it with `base64 -d`";
  if (text.find('\0') != std::string_view::npos)
    return "is binary or UTF-16, not PEM; save the file as UTF-8";
  return "is not PEM: it has no line -----BEGIN ...-----";
}

struct pem_block {
  std::string label; // Such as CERTIFICATE.
  std::size_t line = 1;
  std::string_view text; // From its BEGIN line to the next one.
};

// OpenSSL silently skips a block that it does not recognise, so it gets those of a file one at a time. The text is wiped
// at the end, because it may have a key.
class pem_file {
public:
  pem_file(std::string_view option, std::string const& path)
      : name_(fmt::format("{} {}", option, path)), path_(path) {}
  pem_file(pem_file const&) = delete;
  pem_file& operator=(pem_file const&) = delete;
  ~pem_file() { wipe(text_); }

  // With `like_otp` it refuses a byte order mark, because OTP skips the block after one.
  tls_problem read(std::size_t bytes_max = pem_bytes_max, bool like_otp = false) {
    auto text = read_text_file(path_, bytes_max, {.wipes = true, .decodes = !like_otp});
    if (!text && text.error().what == file_problem::kind::missing) return problem("does not exist");
    if (!text) return problem("cannot be read: " + text.error().why);
    auto wrong = split(*text, like_otp);
    wipe(*text);
    return wrong;
  }

  std::vector<pem_block> all(std::string_view label) const {
    auto found = blocks_;
    std::erase_if(found, [label](auto const& block) { return !block.label.ends_with(label); });
    return found;
  }

  std::string const& name() const { return name_; }
  std::string problem(std::string_view what) const { return fmt::format("the {} {}", name_, what); }
  std::string lacks(std::string_view label) const {
    return problem(
        fmt::format("has no {}, but a {} in line {}", label, blocks_.front().label, blocks_.front().line));
  }
  std::string damaged(pem_block const& block) const {
    return problem(
        fmt::format("has a damaged {} in line {}: {}", block.label, block.line, last_openssl_error()));
  }

private:
  tls_problem split(std::string_view text, bool like_otp) {
    constexpr std::string_view begin = "-----BEGIN ";
    constexpr std::string_view dashes = "-----";
    text_.reserve(2 * text.size() + 1); // It must not move, because the blocks point into it.
    for (auto const& [number, whole] : base::lines_of(text)) {
      auto const line = base::trim(whole);
      bool const is_comment = line.starts_with('#') || line.starts_with('%') || line.starts_with("//");
      if (!is_comment && line.find(begin) != std::string_view::npos) {
        auto const label = line.substr(begin.size(), line.find(dashes, begin.size()) - begin.size());
        if (!whole.starts_with(begin) || line.substr(begin.size() + label.size()) != dashes)
          return problem(like_otp ? fmt::format("has a byte order mark, indentation or joined lines in line "
                                                "{}, so the VM cannot read it",
                                                number)
                                  : fmt::format("has indentation or joined lines in line {}; give each BEGIN "
                                                "and END marker a line of its own, without indentation",
                                                number));
        blocks_.push_back({std::string(label), number, std::string_view(text_).substr(text_.size())});
      }
      // OpenSSL allows a blank line only after the header of an encrypted key, where it needs one.
      text_.append(line).append(line.starts_with("DEK-Info:") ? "\n\n" : "\n");
      if (!blocks_.empty()) blocks_.back().text = {blocks_.back().text.data(), text_.data() + text_.size()};
    }
    return blocks_.empty() ? tls_problem(problem(why_no_block(text))) : std::nullopt;
  }

  std::string name_;
  std::string path_;
  std::string text_;
  std::vector<pem_block> blocks_;
};

auto open_block(pem_block const& block) {
  return std::unique_ptr<BIO, freed_by<BIO_free>>(
      BIO_new_mem_buf(block.text.data(), static_cast<int>(block.text.size())));
}

// It replaces OpenSSL's own, which asks at the terminal.
int give_password(char* into, int size, int /*writing*/, void* password) {
  if (password == nullptr) return 0;
  auto const text = *static_cast<std::string_view const*>(password);
  if (text.size() > static_cast<std::size_t>(size)) return 0;
  std::ranges::copy(text, into);
  return static_cast<int>(text.size());
}

// An alias is never sent, and has no part in verification.
void set_source(X509* certificate, std::string const& source) {
  X509_alias_set1(certificate, base::as_bytes(source).data(), static_cast<int>(source.size()));
}

tls_problem read_certificates(pem_file const& file, std::vector<certificate_ptr>& into) {
  for (pem_block const& block : file.all("CERTIFICATE")) {
    into.emplace_back(PEM_read_bio_X509_AUX(open_block(block).get(), nullptr, give_password, nullptr));
    if (!into.back()) return file.damaged(block);
    set_source(into.back().get(), "the " + file.name());
  }
  return into.empty() ? tls_problem(file.lacks("CERTIFICATE")) : std::nullopt;
}

tls_problem read_key(pem_file const& file, std::string_view password, key_ptr& into) {
  auto keys = file.all("PRIVATE KEY");
  if (keys.empty()) return file.lacks("PRIVATE KEY");
  pem_block const& block = keys.front();
  bool const is_encrypted =
      block.label.starts_with("ENCRYPTED") || block.text.find("\nDEK-Info:") != std::string_view::npos;
  if (is_encrypted && password.empty())
    return file.problem(
        "is encrypted; give {password, ...} in the option file, or decrypt it with `openssl pkey`");
  into.reset(PEM_read_bio_PrivateKey(open_block(block).get(), nullptr, give_password, &password));
  if (into) return std::nullopt;
  return is_encrypted ? file.problem("is encrypted, and the password is wrong") : file.damaged(block);
}

tls_problem load_identity(SSL_CTX* context, std::string const& certfile, std::string const& keyfile,
                          std::string_view password, bool like_otp) {
  pem_file certificates("certfile", certfile);
  pem_file keys(keyfile.empty() ? "certfile" : "keyfile", keyfile.empty() ? certfile : keyfile);
  std::vector<certificate_ptr> chain;
  key_ptr key;
  if (auto problem = certificates.read(pem_bytes_max, like_otp)) return problem;
  if (auto problem = read_certificates(certificates, chain)) return problem;
  if (auto problem = keys.read(pem_bytes_max, like_otp)) return problem;
  if (auto problem = read_key(keys, password, key)) return problem;
  if (X509_check_private_key(chain.front().get(), key.get()) != 1)
    return keys.problem(
        fmt::format("has the wrong key: it does not match the first certificate in {}", certfile));
  bool loaded = SSL_CTX_use_certificate(context, chain.front().get()) == 1 &&
                SSL_CTX_use_PrivateKey(context, key.get()) == 1;
  for (std::size_t i = 1; loaded && i < chain.size(); ++i)
    loaded = SSL_CTX_ctrl(context, SSL_CTRL_CHAIN_CERT, 1, chain[i].get()) == 1;
  return loaded ? std::nullopt : tls_problem(certificates.problem("cannot be used: " + last_openssl_error()));
}

tls_problem add_revoked(X509_STORE* store, pem_file const& file) {
  for (pem_block const& block : file.all("CRL")) {
    std::unique_ptr<X509_CRL, freed_by<X509_CRL_free>> const list(
        PEM_read_bio_X509_CRL(open_block(block).get(), nullptr, give_password, nullptr));
    if (!list || X509_STORE_add_crl(store, list.get()) != 1) return file.damaged(block);
  }
  return std::nullopt;
}

// A side that verifies nobody still completes its own chain from these.
tls_problem load_authorities(SSL_CTX* context, dist::tls_side const& side, bool is_server, bool like_otp) {
  auto* const store = SSL_CTX_get_cert_store(context);
  std::vector<certificate_ptr> authorities;
  for (auto const& der : side.cacerts) {
    auto const* bytes = base::as_bytes(der).data();
    authorities.emplace_back(d2i_X509(nullptr, &bytes, static_cast<long>(der.size())));
    if (!authorities.back()) return "cacerts has a damaged certificate: " + last_openssl_error();
    set_source(authorities.back().get(), "the option cacerts");
  }
  if (side.cacerts.empty() && !side.cacertfile.empty()) {
    pem_file file("cacertfile", side.cacertfile);
    if (auto problem = file.read(pem_bytes_max, like_otp)) return problem;
    if (auto problem = read_certificates(file, authorities)) return problem;
    if (auto problem = add_revoked(store, file)) return problem;
  }
  for (auto const& authority : authorities) {
    X509_STORE_add_cert(store, authority.get());
    if (is_server && side.names_authorities) SSL_CTX_add_client_CA(context, authority.get());
  }
  if (side.crlfile.empty()) return std::nullopt;
  pem_file file("crlfile", side.crlfile);
  if (auto problem = file.read(crl_bytes_max)) return problem;
  return file.all("CRL").empty() ? file.lacks("X509 CRL") : add_revoked(store, file);
}

tls_problem load_dh_parameters(SSL_CTX* context, std::string const& path) {
  if (path.empty()) return SSL_CTX_ctrl(context, SSL_CTRL_SET_DH_AUTO, 1, nullptr), std::nullopt;
  pem_file file("dhfile", path);
  if (auto problem = file.read()) return problem;
  auto blocks = file.all("DH PARAMETERS");
  if (blocks.empty()) return file.lacks("DH PARAMETERS");
  key_ptr parameters(PEM_read_bio_Parameters(open_block(blocks.front()).get(), nullptr));
  if (!parameters) return file.damaged(blocks.front());
  if (SSL_CTX_set0_tmp_dh_pkey(context, parameters.get()) != 1)
    return file.problem("cannot be used: " + last_openssl_error() + "; it needs 2048 bits or more");
  (void)parameters.release(); // NOLINT(bugprone-unused-return-value): the context owns them now.
  return std::nullopt;
}

// A list of ciphers limits both versions, so a version for which it has none is off.
tls_problem set_versions_and_ciphers(SSL_CTX* context, dist::tls_side const& side) {
  bool tls_1_2 = side.tls_1_2;
  bool tls_1_3 = side.tls_1_3;
  SSL_CTX_set_cipher_list(context, default_ciphers);
  if (!side.ciphers.empty()) {
    std::string of_1_2;
    std::string of_1_3;
    std::istringstream names(side.ciphers);
    for (std::string name; std::getline(names, name, ':');) {
      if (!name.starts_with("TLS_"))
        of_1_2 += name + ':';
      else if (std::string_view const known = OPENSSL_cipher_name(name.c_str()); known != "(NONE)")
        (known.starts_with("TLS_") ? of_1_3 : of_1_2).append(known).append(":");
    }
    tls_1_3 = tls_1_3 && !of_1_3.empty() && SSL_CTX_set_ciphersuites(context, of_1_3.c_str()) == 1;
    tls_1_2 = tls_1_2 && !of_1_2.empty() && SSL_CTX_set_cipher_list(context, of_1_2.c_str()) == 1;
    if (!tls_1_2 && !tls_1_3)
      return fmt::format("none of the ciphers {} is known to OpenSSL for the given versions", side.ciphers);
  }
  SSL_CTX_set_min_proto_version(context, tls_1_2 ? TLS1_2_VERSION : TLS1_3_VERSION);
  SSL_CTX_set_max_proto_version(context, tls_1_3 ? TLS1_3_VERSION : TLS1_2_VERSION);
  return std::nullopt;
}

// OpenSSL refuses a whole list for one name that it does not know or has twice. Leaving those out admits nobody else.
tls_problem set_known(SSL_CTX* context, int which_list, std::string_view option,
                      std::vector<std::string> const& names) {
  if (names.empty()) return std::nullopt;
  std::string known;
  for (auto const& name : names) {
    auto longer = known.empty() ? name : fmt::format("{}:{}", known, name);
    if (SSL_CTX_ctrl(context, which_list, 0, longer.data()) == 1) known = std::move(longer);
  }
  if (!known.empty() && SSL_CTX_ctrl(context, which_list, 0, known.data()) == 1) return std::nullopt;
  return fmt::format("none of the {} {} is known to OpenSSL", option, fmt::join(names, ", "));
}

// OpenSSL has one list of groups for both versions. why_group_is_refused() keeps them apart.
tls_problem set_algorithms(SSL_CTX* context, dist::tls_side const& side) {
  std::vector<std::string> groups;
  if (side.tls_1_2) groups = side.curves;
  if (side.tls_1_3) groups.insert(groups.end(), side.groups.begin(), side.groups.end());
  if (auto problem = set_versions_and_ciphers(context, side)) return problem;
  if (auto problem = set_known(context, SSL_CTRL_SET_GROUPS_LIST, "eccs and supported_groups", groups))
    return problem;
  return set_known(context, SSL_CTRL_SET_SIGALGS_LIST, "signature_algs", side.signatures);
}

tls_problem configure(SSL_CTX* context, dist::tls_options const& options, bool is_server) {
  auto const& side = is_server ? options.server : options.client;
  // No session is resumed, so each connection is checked against the current certificates and revocations.
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_options(context, SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION | SSL_OP_IGNORE_UNEXPECTED_EOF |
                                   SSL_OP_CIPHER_SERVER_PREFERENCE);
  if (side.client_renegotiation) SSL_CTX_set_options(context, SSL_OP_ALLOW_CLIENT_RENEGOTIATION);
  if (side.handshake_bytes_max > 0) SSL_CTX_set_max_cert_list(context, side.handshake_bytes_max);
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                SSL_MODE_RELEASE_BUFFERS);
  SSL_CTX_set_read_ahead(context, 1);
  SSL_CTX_set_default_read_buffer_len(context, tls_read_bytes);
  set_verification(context, options, is_server);
  if (auto problem = set_algorithms(context, side)) return problem;
  // OpenSSL keeps one identity for each type of key, the last one. OTP prefers the first.
  for (auto other = side.more_identities.rbegin(); other != side.more_identities.rend(); ++other)
    if (auto problem =
            load_identity(context, other->certfile, other->keyfile, other->password, options.is_of_vm))
      return problem;
  if (auto problem = load_identity(context, side.certfile, side.keyfile, side.password, options.is_of_vm))
    return problem;
  if (auto problem = load_authorities(context, side, is_server, options.is_of_vm)) return problem;
  return is_server ? load_dh_parameters(context, side.dhfile) : std::nullopt;
}

} // namespace

base::result<tls_context, std::string> make_tls_context(dist::tls_options const& options, bool is_server) {
  tls_context context(SSL_CTX_new(is_server ? TLS_server_method() : TLS_client_method()));
  if (!context) return "OpenSSL has no TLS: " + last_openssl_error();
  auto const problem = configure(context.get(), options, is_server);
  ERR_clear_error();
  if (problem) return *problem;
  return context;
}

std::string source_of(X509* certificate) {
  int size = 0;
  auto const* const alias = X509_alias_get0(certificate, &size);
  return alias == nullptr ? std::string() : std::string(alias, alias + size);
}

std::string last_openssl_error() {
  char const* const words = ERR_reason_error_string(ERR_peek_error());
  ERR_clear_error();
  return words != nullptr ? words : "OpenSSL does not say why";
}

} // namespace remora::io
