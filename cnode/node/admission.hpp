// Who may become a peer. A name alone never exempts anybody from these rules, because any node can choose its name.
#pragma once

#include "dist/proved_names.hpp"

#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>

namespace remora::node {

// What a VM says about single nodes, by erlang:set_cookie/2 and net_kernel:allow/1. Its companion follows it.
struct admission {
  std::map<std::string, std::string, std::less<>> cookies; // By node.
  std::set<std::string, std::less<>> allowed; // NAME@HOST, NAME@, @HOST or HOST. If empty, all are.

  std::string const* cookie_of(std::string_view node) const; // Null for the node's own cookie.
  bool allows(std::string_view node) const;
};

// What a command such as `remora status` sends after its name, to prove that it got the node's owner token from the owner's
// socket (io/owner_socket.hpp). It is sent before the node has proved anything, so it does not reveal the token.
std::string command_pass(std::string_view owner_token, std::string_view command);

// A peer that has finished its TLS handshake, and waits for the verdict of core::guard_certificates.
struct applicant {
  std::string node{}; // Only a host, if it asks to be given a name.
  std::string address{};
  bool incoming = false;
  dist::shown_chain chain{};
};

} // namespace remora::node
