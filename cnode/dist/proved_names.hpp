// What the certificate of a peer proves, for whoever compares it with the name that the peer says. An entry is a host,
// as the certificate has it, or a node of such hosts:
//
//   db1.example.com   *.example.com   10.0.0.1   app@db1.example.com
//
// A star stands for the whole first label of a host and no more (RFC 6125, 6.4.3).
#pragma once

#include "dist/tls_options.hpp"

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::dist {

// None: nothing was to be proved. On plain TCP the cookie is all there is.
using proved_names = std::optional<std::vector<std::string>>;

// `node` is name@host, or a host alone: that of a node which wants to be given a name.
bool proves(proved_names const& proved, std::string_view node);
// The host that a command with a certificate for `hosts` puts into its name: `wanted` if the certificate covers it.
std::string provable_host(std::vector<std::string> const& hosts, std::string_view wanted);
std::string why_not_proved(std::vector<std::string> const& proved, std::string_view node);

// What the peer showed in the TLS handshake, for a VM to judge.
struct shown_chain {
  std::vector<std::string> certificates{}; // DER, in the order sent, the peer's own first.
  bool is_local = false;                   // It comes from this machine, or has this node's own certificate.
};

// Returns why a certificate is refused for a node of this name, or an empty text.
using name_check = std::function<std::string(std::string_view node)>;

struct certificate_names {
  std::vector<std::string> hosts;
  std::vector<std::string> nodes;
};

// The names under which a peer with this certificate may connect. The client's server_name_indication relaxes this too,
// because it says that certificates here do not name their hosts.
proved_names names_of_caller(tls_options const& options, certificate_names const& names);
// It is empty if the certificate is right for the node that was dialled.
std::string why_callee_is_refused(tls_options const& options, certificate_names const& names,
                                  std::string_view node);

} // namespace remora::dist
