#include "cli/tls_files.hpp"

#include "etf/reader.hpp"
#include "io/secret_file.hpp"

#include <fmt/format.h>

#include <array>
#include <cerrno>
#include <string_view>
#include <unistd.h>

namespace remora::cli {

namespace {
constexpr std::array<std::string_view, 2> what_is_proved{"host", "node"};
constexpr std::size_t optfile_bytes_max = 64U << 10U;
constexpr std::size_t vm_options_bytes_max = 4U << 20U;

// It takes no byte too many, because the cookie follows.
bool read_from_stdin(std::string& into) {
  for (std::size_t done = 0; done < into.size();) {
    auto const count = ::read(STDIN_FILENO, into.data() + done, into.size() - done);
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return false;
    done += static_cast<std::size_t>(count);
  }
  return true;
}

// Four bytes of length, big endian, and then the result of term_to_binary/1.
std::optional<etf::term> read_vm_options() {
  std::string bytes(4, '\0');
  if (!read_from_stdin(bytes)) return std::nullopt;
  std::size_t size = 0;
  for (auto const byte : base::as_bytes(bytes)) size = size << 8U | byte;
  if (size > vm_options_bytes_max) return std::nullopt;
  bytes.resize(size);
  auto options = read_from_stdin(bytes) ? etf::from_external(base::as_bytes(bytes)) : std::nullopt;
  io::wipe(bytes);
  return options;
}

base::result<dist::tls_options, std::string> read_own_files(tls_files const& f) {
  if (f.optfile.empty()) {
    dist::tls_options out;
    out.server.certfile = f.certfile;
    out.server.keyfile = f.keyfile;
    out.server.cacertfile = f.cacertfile;
    return out;
  }
  auto text = io::read_text_file(f.optfile, optfile_bytes_max, {.wipes = true, .decodes = true});
  if (!text) return text.error().why;
  auto read = dist::read_dist_optfile(*text);
  io::wipe(*text); // It may have the password of a key.
  return read;
}
} // namespace

std::vector<base::setting> settings_of(tls_files& f) {
  return {
      {.key = "optfile",
       .at = &f.optfile,
       .help = "Use TLS for all connections, with the options in this OTP ssl_dist_optfile",
       .value = "PATH"},
      {.key = "certfile",
       .at = &f.certfile,
       .help = "Instead of an option file: PEM file with this node's certificate and its intermediates",
       .value = "PATH"},
      {.key = "keyfile",
       .at = &f.keyfile,
       .help = "PEM file with the private key. Default: the certificate file",
       .value = "PATH"},
      {.key = "cacertfile",
       .at = &f.cacertfile,
       .help = "PEM file with the trusted CA certificates",
       .value = "PATH"},
      {.key = "crlfile",
       .at = &f.crlfile,
       .help = "PEM file with certificate revocation lists",
       .value = "PATH"},
      {.key = "names",
       .at = base::enumerator_at(f.names),
       .help = "What a peer's certificate must name: its host, or the whole node",
       .words = what_is_proved},
      {.key = "connection_age",
       .at = &f.connection_age,
       .help = "Age at which a connection is reopened, so that certificates are verified again; 0: never",
       .fits = {0, 31'536'000}},
      {.key = "from_vm",
       .at = &f.from_vm,
       .help = "Read the TLS options of the application's VM from standard input; the package sets this"},
  };
}

base::result<std::optional<dist::tls_options>, std::string> read_tls(tls_files const& f) {
  using result = base::result<std::optional<dist::tls_options>, std::string>;
  auto const wrong = [](std::string why) { return result(boost::system::in_place_error, std::move(why)); };
  bool const one_by_one = !f.certfile.empty() || !f.keyfile.empty() || !f.cacertfile.empty();
  bool const has_own_files = one_by_one || !f.optfile.empty();
  if (!has_own_files && !f.from_vm) {
    if (!f.crlfile.empty())
      return wrong("--dist-tls-crlfile needs --dist-tls-optfile or --dist-tls-certfile");
    return result(boost::system::in_place_value, std::nullopt);
  }
  if (!f.optfile.empty() && one_by_one)
    return wrong(
        "--dist-tls-optfile already names the certificate, key and CA; remove the other TLS file options");
  auto const source = !has_own_files ? "the TLS options of the VM" : f.optfile.empty() ? "TLS" : f.optfile;
  auto const of_vm = f.from_vm ? read_vm_options() : std::nullopt;
  if (f.from_vm && !of_vm)
    return wrong(
        "--dist-tls-from-vm: standard input does not start with the VM's options, or they exceed 4 MiB");
  auto read = has_own_files ? read_own_files(f) : dist::read_dist_options(*of_vm);
  if (!read) return wrong(fmt::format("{}: {}", source, read.error()));
  auto out = std::move(*read);
  out.is_of_vm = !has_own_files;
  if (of_vm) dist::inherit_server_name(*of_vm, out);
  dist::complete(out);
  if (!f.crlfile.empty())
    for (auto* const side : {&out.server, &out.client}) {
      side->crlfile = f.crlfile;
      if (side->revoked == dist::revocation::unchecked) side->revoked = dist::revocation::peer;
    }
  out.names = f.names;
  out.connection_age = f.connection_age;
  if (auto const missing = dist::find_missing(out); !missing.empty())
    return wrong(fmt::format("{}: {}", source, missing));
  return result(boost::system::in_place_value, std::move(out));
}

} // namespace remora::cli
