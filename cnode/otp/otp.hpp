// What OTP's nodes expect to find on a node, one file each: net_kernel, rex, the entry points of erpc, user and
// logger_proxy, and the functions that other nodes call (erlang:*, net_adm:ping).
#pragma once

#include "node/core.hpp"

#include <cstdint>
#include <functional>
#include <string>

namespace remora::otp {

// What the node says of its program.
struct about {
  std::string version;
  std::int64_t net_tick_time = 60; // s, as net_kernel tells it
  std::function<std::uint64_t()> resident_bytes = [] {
    return std::uint64_t{0};
  }; // as the system counts them
  std::int64_t os_pid = 0;
  // The certificate that expires first in the node's own chains. The function is empty without TLS.
  struct certificate {
    std::string until; // 2027-01-31T12:00:00Z
    std::int64_t days_left = 0;
    std::string name{}; // "root certificate CN=ours"
    std::int64_t unix_time = 0;
    bool has_expired = false;
    std::string source{}; // "the certfile /etc/tls/node.pem"
    bool is_verified = true; // Otherwise its expiry keeps out no peer that has this node's options.
  };
  std::function<certificate()> own_certificate{};
};

void install(node::core& node, about const& program);

// net_adm:ping/1: connects if need be, asks is_auth, and disconnects a node that does not answer yes.
node::task<bool> ping_node(node::self me, etf::atom peer);

} // namespace remora::otp
