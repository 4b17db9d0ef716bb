// From a node's host to sockets: literal addresses as they are, names by io/dns.
#pragma once

#include "io/dns.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::io {

struct resolved {
  std::vector<asio::ip::address> addresses;
  std::string error; // when there are none
};
// A host that nobody knows and that is this machine's own name is this machine: a system's resolver says so
// too (nss-myhostname), and nodes of one machine meet by that name.
asio::awaitable<resolved> resolve(std::string host, dns_options dns);
// For a name that has a fallback, so that silent servers do not use up the time of the caller.
asio::awaitable<dns_answer> look_up_briefly(std::string host, dns_options dns);
std::vector<asio::ip::address> this_machine(); // its loopback addresses
bool is_of_this_machine(asio::ip::address const& a);
// The node beside a VM that does not listen accepts only on loopback, whatever host its name has.
void add_loopback_if_here(std::vector<asio::ip::address>& addresses);

// Connects to the first address that answers: as RFC 8305 has it, both families take turns, and each address has a
// quarter of a second before the next one is tried beside it. `error` says what each of them said.
struct connected {
  explicit connected(asio::any_io_executor const& executor) : socket(executor) {}
  tcp::socket socket;
  std::string error;
};
asio::awaitable<connected> connect_any(std::vector<asio::ip::address> addresses, std::uint16_t port,
                                       std::optional<asio::ip::address> source = {});

} // namespace remora::io
