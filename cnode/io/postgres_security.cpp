#include "io/postgres_security.hpp"

#include "io/files.hpp"
#include "os/libpq.hpp"

#include <fmt/format.h>
#include <openssl/x509.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <mutex>
#include <optional>
#include <sstream>
#include <string_view>
#include <vector>

namespace remora::io {

namespace {

constexpr int libpq_with_system_roots = 160'000;
constexpr std::size_t roots_bytes_max = 16'777'216;

struct later_variable {
  char const* name;
  char const* keyword;
  int release;
  std::string_view harmless_value;
};

// In a URL, libpq itself refuses a keyword that it does not know.
constexpr std::array<later_variable, 4> later_variables{{
    {"PGREQUIREAUTH", "require_auth", 16, ""},
    {"PGSSLCERTMODE", "sslcertmode", 16, "allow"},
    {"PGSSLNEGOTIATION", "sslnegotiation", 17, "postgres"},
    {"PGMINPROTOCOLVERSION", "min_protocol_version", 18, "3.0"},
}};

std::string libpq_variable(char const* name) {
  char const* const value = std::getenv(name);
  return value != nullptr ? value : "";
}

// The variable may be meant for other programs, and the server may well meet its demand, so it must not stop a start.
void warn_of_ignored_variables(libpq_options const& effective) {
  for (auto const& later : later_variables) {
    auto const value = libpq_variable(later.name);
    if (effective.contains(later.keyword) || value.empty() || value == later.harmless_value) continue;
    auto const line = fmt::format("remora: warning: {} is not enforced, because {} needs libpq {}\n",
                                  later.name, later.keyword, later.release);
    (void)std::fputs(line.c_str(), stderr);
  }
}

std::string certificates_in(std::string const& path) {
  auto const text = read_text_file(path, roots_bytes_max);
  return text && text->find("CERTIFICATE-----") != std::string::npos ? *text + "\n" : "";
}

// The static program has Debian's OpenSSL, whose default other systems lack.
std::optional<std::string> file_of_roots() {
  std::vector<std::string> paths{X509_get_default_cert_file(), "/etc/ssl/certs/ca-certificates.crt",
                                 "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
                                 "/etc/ssl/cert.pem"};
  if (auto const chosen = libpq_variable(X509_get_default_cert_file_env()); !chosen.empty()) paths = {chosen};
  for (auto const& path : paths)
    if (!certificates_in(path).empty()) return path;
  return std::nullopt;
}

// OpenSSL looks only at the names that `openssl rehash` makes, such as 9d66eef0.0.
std::string roots_in_directories(std::string const& list) {
  std::string out;
  std::istringstream directories(list);
  for (std::string directory; std::getline(directories, directory, ':');) {
    std::error_code ignored;
    for (auto const& entry : std::filesystem::directory_iterator(directory, ignored)) {
      auto const name = entry.path().filename().string();
      if (name.find('.') == 8 && name.find_first_not_of("0123456789abcdef.") == std::string::npos)
        out += certificates_in(entry.path().string());
    }
  }
  return out;
}

// libpq takes one file, and the system's own has all roots of its directory. Any others are joined in a file without a name,
// which lasts as long as the process.
std::optional<std::string> find_system_roots() {
  auto file = file_of_roots();
  auto directories = libpq_variable(X509_get_default_cert_dir_env());
  bool const is_whole = file && libpq_variable(X509_get_default_cert_file_env()).empty();
  if (directories.empty() && !is_whole) directories = X509_get_default_cert_dir();
  auto roots = roots_in_directories(directories);
  auto* const joined = roots.empty() ? nullptr : std::tmpfile();
  if (joined == nullptr) return file;
  if (file) roots += certificates_in(*file);
  if (std::fputs(roots.c_str(), joined) < 0 || std::fflush(joined) != 0) return file;
  return fmt::format("/dev/fd/{}", ::fileno(joined));
}

} // namespace

base::result<libpq_options, std::string> with_later_security(libpq_options given,
                                                             libpq_options const& effective) {
  static std::once_flag warned;
  std::call_once(warned, warn_of_ignored_variables, effective);
  if (value_in(effective, "sslrootcert") != "system") return given;
  // PGSSLROOTCERT may be meant for other databases than one whose URL asks for no TLS.
  if (value_in(given, "sslmode") == "disable" && !given.contains("sslrootcert")) return given;

  // libpq 16 refuses every weaker mode. Raising one is as safe, and keeps a URL with a valid server working.
  if (value_in(effective, "sslmode") == "disable")
    return std::string("sslrootcert=system needs sslmode=verify-full, and contradicts sslmode=disable");
  static auto const roots = find_system_roots();
  // A later libpq may come with roots of its own, unless the variable replaces them.
  bool const is_translated = os::libpq().PQlibVersion() < libpq_with_system_roots;
  if (!roots && (is_translated || !libpq_variable(X509_get_default_cert_file_env()).empty()))
    return std::string(
        "sslrootcert=system finds no root certificates; install them (Debian: ca-certificates), "
        "set SSL_CERT_FILE, or give sslrootcert a file");
  for (char const* const weaker : {"allow", "prefer", "require", "verify-ca"})
    if (value_in(effective, "sslmode") == weaker) given["sslmode"] = "verify-full";
  if (roots && is_translated) given["sslrootcert"] = *roots;
  return given;
}

} // namespace remora::io
