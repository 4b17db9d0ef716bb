#include "io/datagrams.hpp"

#include "io/resolve.hpp"
#include "io/secret_file.hpp"
#include "io/sockets.hpp"
#include "swim/envelope.hpp"

#include <fmt/format.h>

#include <boost/asio/ip/v6_only.hpp>

#include <algorithm>

namespace remora::io {

namespace ip = asio::ip;

namespace {

constexpr std::size_t key_file_bytes_max = 64U << 10U;
constexpr int buffer_bytes = 1 << 20; // of the system: a burst of a whole cluster

ip::address from_swim(swim::address const& a, bool v6_socket) {
  ip::address_v6::bytes_type bytes{};
  std::copy(a.ip.begin(), a.ip.end(), bytes.begin());
  ip::address_v6 const v6(bytes);
  if (v6_socket || !v6.is_v4_mapped()) return v6;
  return ip::make_address_v4(ip::v4_mapped, v6);
}

} // namespace

swim::address to_swim(ip::address const& a, std::uint16_t port) {
  auto const v6 = a.is_v4() ? ip::make_address_v6(ip::v4_mapped, a.to_v4()) : a.to_v6();
  swim::address out;
  auto const bytes = v6.to_bytes();
  std::copy(bytes.begin(), bytes.end(), out.ip.begin());
  out.port = port;
  return out;
}

base::result<std::shared_ptr<datagram_socket>, std::string>
datagram_socket::open(asio::io_context& context, datagram_options const& options, heard on_heard) {
  std::shared_ptr<datagram_socket> out(new datagram_socket(context, std::move(on_heard)));
  if (auto problem = out->bind(options); !problem.empty())
    return {boost::system::in_place_error, std::move(problem)};
  asio::co_spawn(context, out->read(out), rethrow);
  return {boost::system::in_place_value, std::move(out)};
}

std::string datagram_socket::bind(datagram_options const& options) {
  error_code ec;
  ip::udp::endpoint const at(options.listen, options.port);
  ec = open_socket(socket_, at.protocol());
  v6_ = options.listen.is_v6();
  if (!ec && v6_) {
    error_code only_v6; // a system without IPv4 in IPv6 sockets still has the latter
    socket_.set_option(ip::v6_only(false), only_v6);
  }
  if (!ec) socket_.bind(at, ec);
  if (!ec) socket_.non_blocking(true, ec);
  if (ec)
    return fmt::format("cannot listen for datagrams on {} port {}: {}; choose another --membership-port",
                       options.listen.to_string(), options.port, ec.message());
  error_code as_it_is;
  socket_.set_option(asio::socket_base::receive_buffer_size(buffer_bytes), as_it_is);
  port_ = socket_.local_endpoint().port();
  return {};
}

void datagram_socket::send(swim::address const& to, std::string_view bytes) {
  error_code dropped;
  socket_.send_to(asio::buffer(bytes.data(), bytes.size()), {from_swim(to, v6_), to.port}, 0, dropped);
}

void datagram_socket::close() {
  heard_ = {};
  error_code ignored;
  socket_.close(ignored);
}

asio::awaitable<void> datagram_socket::read(std::shared_ptr<datagram_socket> /*keeps this alive*/) {
  while (heard_) {
    auto [waited] = co_await socket_.async_wait(asio::socket_base::wait_read, as_result);
    if (waited) co_return; // closed
    for (int i = 0; i < reads_max && heard_; ++i) {
      error_code ec;
      ip::udp::endpoint from;
      auto const count = socket_.receive_from(asio::buffer(room_), from, 0, ec);
      if (ec == asio::error::would_block || ec == asio::error::bad_descriptor) break;
      if (ec) continue;         // of a datagram that we sent earlier: it says nothing about reading
      auto const told = heard_; // it may close this
      told(std::string_view(room_.data(), count), to_swim(from.address(), from.port()));
    }
  }
}

base::result<std::optional<ip::address>, std::string>
own_address(std::string const& given, ip::address const& listen, std::string const& host) {
  using result = base::result<std::optional<ip::address>, std::string>;
  error_code ec;
  if (!given.empty()) {
    auto const address = ip::make_address(given, ec);
    if (ec || address.is_unspecified())
      return result(
          boost::system::in_place_error,
          fmt::format("{} is not an address at which others can reach this node; give an IP address", given));
    return result(boost::system::in_place_value, address);
  }
  if (!listen.is_unspecified()) return result(boost::system::in_place_value, listen);
  auto const literal = ip::make_address(host, ec);
  if (!ec) return result(boost::system::in_place_value, literal);
  return result(boost::system::in_place_value, std::nullopt);
}

namespace {

bool is_placeholder(ip::address const& a) { return a == ip::make_address("127.0.1.1"); }

// Debian writes 127.0.1.1 into /etc/hosts for a host's own name: to others that would be themselves. Then it is the address at
// which the system's way to anywhere else begins; nothing is sent for that.
ip::address for_others(ip::address const& found, asio::any_io_executor const& on) {
  if (!is_placeholder(found)) return found;
  ip::udp::socket way(on);
  auto ec = open_socket(way, ip::udp::v4());
  if (!ec) way.connect({ip::make_address_v4("192.0.2.1"), 9}, ec);
  auto const own = ec ? ip::udp::endpoint() : way.local_endpoint(ec);
  return ec || own.address().is_unspecified() ? found : own.address();
}

} // namespace

bool is_for_others(base::result<ip::address, std::string> const& found) {
  return found && !is_placeholder(*found);
}

asio::awaitable<base::result<ip::address, std::string>> look_up_own_address(std::string host, dns_options dns,
                                                                            bool hurry, bool prefers_ipv6) {
  using result = base::result<ip::address, std::string>;
  dns_answer found;
  if (dns.first != nullptr) found.addresses = co_await (*dns.first)(host);
  if (found.addresses.empty()) {
    auto looking = hurry ? look_up_briefly(host, dns) : look_up(host, dns);
    found = co_await std::move(looking);
  }
  // Many systems also resolve their own name to IPv6 addresses that no other host can use.
  bool const is_local_name = std::ranges::all_of(
      found.addresses, [](auto const& a) { return a.is_loopback() && !is_placeholder(a); });
  for (auto const& address : found.addresses)
    if (prefers_ipv6 && address.is_v6() && (is_local_name || !address.is_loopback()) &&
        !address.to_v6().is_link_local())
      co_return result(boost::system::in_place_value, address);
  for (bool const v4 : {true, false})
    for (auto const& address : found.addresses)
      if (address.is_v4() == v4)
        co_return result(boost::system::in_place_value,
                         for_others(address, co_await asio::this_coro::executor));
  co_return result(
      boost::system::in_place_error,
      fmt::format("the host {} of this node's name cannot be resolved ({}); give the address at which others "
                  "reach it with --membership-address",
                  host, found.problem ? found.problem->text : "no address"));
}

base::result<std::vector<std::string>, std::string> read_keys(std::string const& path) {
  auto text = read_secret_file(path, "key", key_file_bytes_max);
  if (!text) return text.error().why;
  auto keys = base::parse_keys(*text, swim::envelope::key_bytes_min, swim::envelope::keys_max);
  wipe(*text);
  if (!keys) return at_line(path, keys.error());
  if (keys->empty()) return fmt::format("there is no key in {}; write one key per line", path);
  return std::move(*keys);
}

} // namespace remora::io
