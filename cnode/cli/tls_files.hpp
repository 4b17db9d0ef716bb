// The files by which a node speaks TLS to others: OTP's own, which says all of it, or one by one.
#pragma once

#include "base/result.hpp"
#include "base/setting.hpp"
#include "dist/tls_options.hpp"

#include <optional>
#include <string>
#include <vector>

namespace remora::cli {

struct tls_files {
  std::string optfile; // as -ssl_dist_optfile of a VM
  std::string certfile;
  std::string keyfile;
  std::string cacertfile;
  std::string crlfile;
  dist::tls_names names = dist::tls_names::host;
  base::duration connection_age{};
  bool from_vm = false; // The VM's evaluated options come first on standard input.
};
std::vector<base::setting> settings_of(tls_files& f);

// None: the distribution is plain. The error is a sentence.
base::result<std::optional<dist::tls_options>, std::string> read_tls(tls_files const& f);

} // namespace remora::cli
