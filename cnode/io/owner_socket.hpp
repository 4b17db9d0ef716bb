// How a program of the same user on this machine proves to a node that it is its owner's: it asks a UNIX
// socket of the node for the node's token, and the node gives it to processes of its own user and of root
// alone, as the kernel names them. The token goes with a request to the door: {owner,
// Token, Request}. A command also shows a pass derived from it in its handshake (node/admission.hpp).
//
// A node under TLS has a second such socket, which carries the distribution protocol. It lets the owner's probes and drain
// reach the node while an expired certificate refuses every TLS connection. The kernel authenticates both of its ends.
// A probe that passed unasked would let a rolling deploy replace serving nodes with nodes that cannot connect.
#pragma once

#include "base/result.hpp"
#include "io/asio.hpp"

#include <boost/asio/local/stream_protocol.hpp>

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::io {

class owner_socket {
public:
  using failure_handler = std::function<void(std::string const&)>;

  // A socket that cannot be opened, or whose file is removed, is tried again. The error is a sentence about the first attempt,
  // and `on_failure` gets one for each later cause.
  // `port`: where the node listens, for two nodes of one name may run here, each with an epmd of its own.
  static base::result<void, std::string> open(asio::io_context& context, std::string const& node,
                                              std::uint16_t port, std::string token,
                                              failure_handler on_failure = {});
  // The second socket. Its connections have the type of the driver's, so that it serves them like any other.
  static base::result<void, std::string> open_for_commands(asio::io_context& context, std::string const& node,
                                                           std::uint16_t port,
                                                           std::function<void(tcp::socket)> take);
};

// The result is closed unless that node has the second socket here, and runs as this user or as root.
tcp::socket dial_owner_socket(asio::io_context& context, std::string const& node, std::uint16_t port);
inline constexpr std::string_view lacks_owner_socket =
    "it has no socket for this user's commands on this machine";

// Of a node of this user on this machine; the error says why there is none. Blocks, for a second at most.
base::result<std::string, std::string> ask_owner_token(std::string const& node, std::uint16_t port);

std::string new_owner_token(); // 128 random bits as text

// The nodes of this user on this machine; of everybody, for root. No epmd is asked.
// A name of more than 70 bytes may be cut if its node hangs.
struct node_here {
  std::string node;
  std::uint16_t port = 0;
};
std::vector<node_here> nodes_here();

} // namespace remora::io
