// Why a connection could not be made, where code must know more than the public word for it.
#pragma once

#include <cstdint>

namespace remora::dist {

enum class failure_cause : std::uint8_t {
  other,
  needs_tls,        // The peer speaks TLS, and this node does not.
  tls_failed,       // TLS broke down, although neither side refused the other.
  tls_refused,      // This node refused the peer's chain, or the peer sent an alert.
  tls_expired,      // The same, because a certificate or a revocation list has expired.
  other_cluster_id, // Both nodes have a cluster_id, and the two differ.
  no_cluster_id,    // This node has a cluster_id, and the peer publishes no kind.
  no_owner_socket,  // The node has no UNIX socket for commands.
};

inline bool is_tls_refusal(failure_cause cause) {
  return cause == failure_cause::tls_refused || cause == failure_cause::tls_expired;
}

} // namespace remora::dist
