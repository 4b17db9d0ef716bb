// For people: why a connection is not there, by the word of a failed dial, a refused handshake or a lost connection; what an
// event means, by its name in the log; and what to do. `remora status`, `remora doctor` and the page say the same.
#pragma once

#include "etf/term.hpp"

#include <string_view>

namespace remora::face {

struct reason {
  std::string_view word;
  std::string_view means;
  std::string_view todo; // empty: nothing
};

// For a node that does not accept connections at an IPv6 address.
inline constexpr std::string_view ipv6_todo = "a VM listens on IPv6 only with -proto_dist inet6_tcp or "
                                              "inet6_tls; if it has that, check what blocks its port";

// For a missing link of a node that only dials.
inline constexpr std::string_view only_dials_todo = "two nodes that do not listen cannot connect, so let one "
                                                    "of them listen; if the other does, check the firewall";
// For a certificate of a node that has verify_none on both sides.
inline constexpr std::string_view unverified_note = "only peers that verify it refuse it after that";

etf::term reasons_term();                         // all of them, for the page
reason const* find_reason(std::string_view word); // nullptr: it speaks for itself

} // namespace remora::face
