// Tells a host that is switched off from one that is slow: the first does not even answer a TCP connection request.
#pragma once

#include "io/resolve.hpp"

#include <string>

namespace remora::io {

// As connect_any(). The subject is the node or the host that the connection is for.
asio::awaitable<connected> connect_for(std::string subject, std::vector<asio::ip::address> addresses,
                                       std::uint16_t port, std::optional<asio::ip::address> source = {});

bool is_silent(asio::execution_context& context, std::string const& subject);

} // namespace remora::io
