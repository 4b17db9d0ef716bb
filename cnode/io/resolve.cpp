#include "io/resolve.hpp"
#include "io/sockets.hpp"

#include <boost/asio/ip/udp.hpp>
#include <boost/asio/post.hpp>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <list>
#include <memory>
#include <optional>
#include <unistd.h>
#include <utility>

namespace remora::io {

namespace {

constexpr auto own_name_wait = std::chrono::milliseconds(2'400);

bool is_own_name(std::string_view host) {
  std::array<char, 256> room{};
  if (::gethostname(room.data(), room.size() - 1) != 0) return false;
  std::string_view const own(room.data());
  return !host.empty() && (host == own || host == own.substr(0, own.find('.'))); // whole, or short
}

} // namespace

asio::awaitable<dns_answer> look_up_briefly(std::string host, dns_options dns) {
  using namespace asio::experimental::awaitable_operators;
  asio::steady_timer limit(co_await asio::this_coro::executor, own_name_wait);
  auto looking = look_up(host, dns);
  auto first = co_await (std::move(looking) || limit.async_wait(as_result));
  auto* const found = std::get_if<dns_answer>(&first);
  co_return found != nullptr ? std::move(*found) : dns_answer();
}

asio::awaitable<resolved> resolve(std::string host, dns_options dns) {
  if (dns.first != nullptr) {
    auto asking = (*dns.first)(dns.node.empty() ? host : dns.node);
    auto known = co_await std::move(asking);
    if (!known.empty()) co_return resolved{.addresses = std::move(known), .error = {}};
  }
  auto looking = is_own_name(host) ? look_up_briefly(host, dns) : look_up(host, dns);
  auto found = co_await std::move(looking);
  resolved out;
  out.addresses = std::move(found.addresses);
  if (!out.addresses.empty()) co_return out;
  if (is_own_name(host)) {
    out.addresses = this_machine();
    co_return out;
  }
  out.error = fmt::format("the host {} cannot be resolved: {}", host,
                          found.problem ? found.problem->text : "it has no address");
  co_return out;
}

std::vector<asio::ip::address> this_machine() {
  return {asio::ip::address_v4::loopback(), asio::ip::address_v6::loopback()};
}

// The kernel lets sockets be bound to its own addresses only.
bool is_of_this_machine(asio::ip::address const& a) {
  asio::io_context context;
  asio::ip::udp::socket probe(context);
  auto ec = open_socket(probe, a.is_v6() ? asio::ip::udp::v6() : asio::ip::udp::v4());
  if (!ec) probe.bind({a, 0}, ec);
  return !ec;
}

void add_loopback_if_here(std::vector<asio::ip::address>& addresses) {
  asio::ip::address const loopback = asio::ip::address_v4::loopback();
  if (std::ranges::count(addresses, loopback) == 0 && std::ranges::any_of(addresses, is_of_this_machine))
    addresses.push_back(loopback);
}

namespace {

constexpr auto attempt_delay = std::chrono::milliseconds(250); // RFC 8305, section 5
constexpr std::size_t addresses_max = 16; // that are tried; one answer of a name server may have thousands

// The order within each family is the resolver's; the first address stays the first.
std::vector<asio::ip::address> by_turns(std::vector<asio::ip::address> addresses) {
  if (addresses.empty()) return addresses;
  bool const v6_first = addresses.front().is_v6();
  auto const second = std::stable_partition(addresses.begin(), addresses.end(),
                                            [&](auto const& a) { return a.is_v6() == v6_first; });
  std::vector<asio::ip::address> out;
  for (auto a = addresses.begin(), b = second; a != second || b != addresses.end();) {
    if (a != second) out.push_back(*a++);
    if (b != addresses.end()) out.push_back(*b++);
  }
  if (out.size() > addresses_max) out.resize(addresses_max);
  return out;
}

// Attempts beside each other. Each holds it for as long as it lasts; whoever waits for them closes the sockets.
struct race {
  explicit race(asio::any_io_executor const& executor) : ended(executor) {}
  asio::steady_timer ended; // cancelled when an attempt has
  std::list<tcp::socket> sockets{};
  std::optional<tcp::socket> won{};
  std::size_t under_way = 0;
  std::string errors{};
};

asio::awaitable<void> attempt(std::shared_ptr<race> r, tcp::socket& socket, tcp::endpoint to,
                              std::optional<asio::ip::address> source) {
  auto ec = open_socket(socket, to.protocol());
  error_code
      ignored; // A companion may start before this machine has the address. Until then the system chooses one.
  if (source && source->is_v6() == to.address().is_v6()) socket.bind({*source, 0}, ignored);
  if (ec)
    co_await asio::post(socket.get_executor(),
                        asio::use_awaitable); // The race must be waiting when this ends.
  else
    ec = std::get<0>(co_await socket.async_connect(to, as_result));
  --r->under_way;
  if (!ec && !r->won) {
    r->won.emplace(std::move(socket));
  } else if (ec) {
    r->errors += fmt::format("{}{} port {}: {}", r->errors.empty() ? "" : "; ", to.address().to_string(),
                             to.port(), ec.message());
    socket.close(ec);
  }
  r->ended.cancel();
}

} // namespace

asio::awaitable<connected> connect_any(std::vector<asio::ip::address> addresses, std::uint16_t port,
                                       std::optional<asio::ip::address> source) {
  auto const executor = co_await asio::this_coro::executor;
  auto const r = std::make_shared<race>(executor);
  struct closing { // also when this coroutine is cancelled
    std::shared_ptr<race> of;
    ~closing() {
      error_code ignored;
      for (auto& socket : of->sockets) socket.close(ignored);
    }
  } const at_the_end{r};
  auto const all = by_turns(std::move(addresses));
  for (auto next = all.begin(); !r->won && (next != all.end() || r->under_way > 0);) {
    if (next != all.end()) {
      ++r->under_way;
      auto& socket = r->sockets.emplace_back(executor);
      asio::co_spawn(executor, attempt(r, socket, {*next++, port}, source), rethrow);
    }
    r->ended.expires_after(next != all.end() ? attempt_delay : std::chrono::hours(1));
    co_await r->ended.async_wait(as_result);
  }
  connected out(executor);
  if (r->won)
    out.socket = std::move(*r->won);
  else
    out.error = r->errors;
  co_return out;
}

} // namespace remora::io
