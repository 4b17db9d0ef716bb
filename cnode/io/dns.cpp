#include "io/dns.hpp"

#include "discovery/dns_search.hpp"
#include "discovery/resolv_conf.hpp"
#include "io/clock.hpp"
#include "io/files.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>

#include <fmt/format.h>

#include <algorithm>
#define CARES_NO_DEPRECATED // what c-ares 1.28 wants instead is not in the 1.18 of Debian 12
#include <ares.h>
#include <arpa/inet.h>
#include <array>
#include <cstdlib>
#include <functional>
#include <map>
#include <memory>
#include <netdb.h>
#include <optional>
#include <random>
#include <sys/socket.h>
#include <unistd.h>
#include <utility>

namespace remora::io {

namespace {

using discovery::cause;
using discovery::record;

constexpr std::uint16_t dns_port = 53;
constexpr std::size_t resolver_file_bytes_max = 64U << 10U;
constexpr int ares_timeout_ms = 3'600'000; // It is never reached: dns_search keeps the time.

cause cause_of(int status) {
  switch (status) {
  case ARES_EFORMERR: return cause::format_error;
  case ARES_ESERVFAIL: return cause::server_failure;
  case ARES_ENOTFOUND: return cause::no_such_name;
  case ARES_ENOTIMP: return cause::not_implemented;
  case ARES_EREFUSED: return cause::refused;
  case ARES_EBADQUERY:
  case ARES_EBADNAME: return cause::query_error;
  case ARES_EBADRESP: return cause::bad_answer;
  case ARES_ETIMEOUT: return cause::timeout;
  case ARES_ECONNREFUSED: return cause::network;
  default: return cause::unknown;
  }
}

dns_answer no_records(cause why, std::string text) {
  dns_answer out;
  out.problem = discovery::failed{.why = why, .text = std::move(text)};
  return out;
}

// One channel of c-ares, with its sockets watched. Closing it calls back for the queries that still run.
class channel : public std::enable_shared_from_this<channel> {
public:
  explicit channel(asio::any_io_executor executor) : executor_(std::move(executor)) {}
  channel(channel const&) = delete;
  channel& operator=(channel const&) = delete;
  ~channel() { close(); }

  // Returns a status of c-ares. A channel that is given no server serves for the hosts file.
  int open(discovery::resolv_conf const& conf) {
    static int const ready = ares_library_init(ARES_LIB_INIT_ALL);
    ares_options set{};
    set.flags = ARES_FLAG_NOCHECKRESP | // SERVFAIL and its kin are answers
                (conf.use_vc ? ARES_FLAG_USEVC : 0) | (conf.edns0 ? ARES_FLAG_EDNS : 0);
    set.timeout = ares_timeout_ms;
    set.tries = 1;
    set.sock_state_cb = [](void* self, ares_socket_t fd, int readable, int writable) {
      static_cast<channel*>(self)->watch(fd, readable != 0, writable != 0);
    };
    set.sock_state_cb_data = this;
    std::string hosts_file_only = "f"; // ares_query() does not look at this.
    set.lookups = hosts_file_only.data();
    std::string no_file = "/dev/null";
    set.resolvconf_path = no_file.data();
    int given = ARES_OPT_FLAGS | ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_SOCK_STATE_CB |
                ARES_OPT_LOOKUPS | ARES_OPT_RESOLVCONF;
#ifdef ARES_OPT_MAXTIMEOUTMS // Newer releases cap the timeout at 5 s otherwise.
    set.maxtimeout = ares_timeout_ms;
    given |= ARES_OPT_MAXTIMEOUTMS;
#endif
    return ready == ARES_SUCCESS ? ares_init_options(&ares_, &set, given) : ready;
  }

  // `server` is as read_dns_server() writes it.
  int use_server(std::string server) {
    if (auto const percent = server.find('%'); percent != std::string::npos) {
      auto const zone = server.substr(percent + 1, server.find(']') - percent - 1);
      server.erase(percent, zone.size() + 1);
#if ARES_VERSION >= 0x011800
      server += "%" + zone;
#else // Before 1.24 a server has no zone, but its socket can be bound to the interface.
      ares_set_local_dev(ares_, zone.c_str());
#endif
    }
    return ares_set_servers_ports_csv(ares_, server.c_str());
  }

  ares_channel get() const { return ares_; }

  void close() {
    if (auto* const ares = std::exchange(ares_, nullptr)) ares_destroy(ares);
  }

private:
  struct socket {
    socket(asio::any_io_executor const& executor, int fd) : descriptor(executor, fd) {}
    asio::posix::stream_descriptor descriptor;
    bool wants_read = false;
    bool wants_write = false;
    bool reading = false;
    bool writing = false;
  };
  using socket_ptr = std::shared_ptr<socket>;

  // c-ares says what it wants to hear of, and closes its sockets itself.
  void watch(int fd, bool readable, bool writable) {
    auto found = sockets_.find(fd);
    if (!readable && !writable) {
      if (found == sockets_.end()) return;
      found->second->descriptor.release();
      sockets_.erase(found);
      return;
    }
    if (found == sockets_.end()) found = sockets_.emplace(fd, std::make_shared<socket>(executor_, fd)).first;
    found->second->wants_read = readable;
    found->second->wants_write = writable;
    arm(fd, found->second);
  }

  void arm(int fd, socket_ptr const& s) {
    using wait = asio::posix::stream_descriptor;
    if (s->wants_read && !std::exchange(s->reading, true))
      s->descriptor.async_wait(wait::wait_read, [self = weak_from_this(), fd, s](error_code ec) {
        s->reading = false;
        if (auto const us = self.lock(); us && !ec) us->ready(fd, s, fd, ARES_SOCKET_BAD);
      });
    if (s->wants_write && !std::exchange(s->writing, true))
      s->descriptor.async_wait(wait::wait_write, [self = weak_from_this(), fd, s](error_code ec) {
        s->writing = false;
        if (auto const us = self.lock(); us && !ec) us->ready(fd, s, ARES_SOCKET_BAD, fd);
      });
  }

  void ready(int fd, socket_ptr const& s, int read, int write) {
    if (ares_ == nullptr) return;
    ares_process_fd(ares_, read, write);
    auto const found = sockets_.find(fd);
    if (found != sockets_.end() && found->second == s) arm(fd, s);
  }

  asio::any_io_executor executor_;
  ares_channel ares_ = nullptr;
  std::map<int, socket_ptr> sockets_;
};

template <class Address>
void add_addresses(hostent const& host, std::vector<asio::ip::address>& out) {
  for (char** at = host.h_addr_list; *at != nullptr; ++at) {
    typename Address::bytes_type bytes;
    std::copy_n(reinterpret_cast<unsigned char const*>(*at), bytes.size(), bytes.begin());
    out.emplace_back(Address(bytes));
  }
}

int read_addresses(record kind, unsigned char const* bytes, int size, std::vector<asio::ip::address>& out) {
  hostent* host = nullptr;
  int const status = kind == record::a ? ares_parse_a_reply(bytes, size, &host, nullptr, nullptr)
                                       : ares_parse_aaaa_reply(bytes, size, &host, nullptr, nullptr);
  if (status != ARES_SUCCESS) return status;
  if (kind == record::a)
    add_addresses<asio::ip::address_v4>(*host, out);
  else
    add_addresses<asio::ip::address_v6>(*host, out);
  ares_free_hostent(host);
  return status;
}

int read_targets(unsigned char const* bytes, int size, std::vector<discovery::target>& out) {
  ares_srv_reply* list = nullptr;
  int const status = ares_parse_srv_reply(bytes, size, &list);
  if (status != ARES_SUCCESS) return status;
  for (auto const* s = list; s != nullptr; s = s->next) {
    std::string host = s->host != nullptr ? s->host : "";
    if (host.ends_with('.')) host.pop_back();
    if (!host.empty())
      out.push_back({.host = std::move(host), .port = s->port}); // ".": no such service (RFC 2782)
  }
  ares_free_data(list);
  return status;
}

void on_host(void* data, int status, int /*timeouts*/, ares_addrinfo* found) {
  if (status == ARES_SUCCESS)
    for (auto const* n = found->nodes; n != nullptr; n = n->ai_next) {
      tcp::endpoint endpoint; // an address and a port in the system's form
      if (n->ai_addrlen > endpoint.capacity()) continue;
      std::copy_n(reinterpret_cast<unsigned char const*>(n->ai_addr), n->ai_addrlen,
                  reinterpret_cast<unsigned char*>(endpoint.data()));
      endpoint.resize(n->ai_addrlen);
      static_cast<std::vector<asio::ip::address>*>(data)->push_back(endpoint.address());
    }
  if (found != nullptr) ares_freeaddrinfo(found);
}

// The hosts file, and localhost, which is this machine whatever a server says (RFC 6761, 6.3). c-ares calls back at once.
std::vector<asio::ip::address> in_hosts_file(asio::any_io_executor const& executor, std::string const& host) {
  std::vector<asio::ip::address> out;
  channel files(executor);
  ares_addrinfo_hints hints{};
  hints.ai_family = AF_UNSPEC;
  hints.ai_socktype = SOCK_STREAM;
  if (files.open({}) == ARES_SUCCESS)
    ares_getaddrinfo(files.get(), host.c_str(), nullptr, &hints, on_host, &out);
  files.close();
  return out;
}

// IPv6 may be in brackets, and IPv4 in the short forms that glibc and OTP accept, such as 127.1.
std::optional<asio::ip::address> literal_address(std::string const& host) {
  bool const bracketed = host.starts_with('[') && host.ends_with(']');
  error_code ec;
  auto const address = asio::ip::make_address(bracketed ? host.substr(1, host.size() - 2) : host, ec);
  if (!ec) return address;
  in_addr v4{};
  bool const is_dotted_word =
      host.find('.') != std::string::npos && host.find_first_of(" \t\n") == std::string::npos;
  if (is_dotted_word && ::inet_aton(host.c_str(), &v4) != 0) return asio::ip::address_v4(ntohl(v4.s_addr));
  return std::nullopt;
}

// Like glibc, it takes a file that cannot be read for an empty one.
std::string resolver_file(char const* path) {
  if (path == nullptr) return {};
  auto text = read_text_file(path, resolver_file_bytes_max);
  return text ? std::move(*text) : std::string();
}

// The system's configuration, overridden by `options`. Its servers have ports.
base::result<discovery::resolv_conf, std::string> resolver_for(dns_options const& options) {
  discovery::resolver_environment environment;
  if (char const* const text = std::getenv("LOCALDOMAIN")) environment.localdomain = text;
  if (char const* const text = std::getenv("RES_OPTIONS")) environment.res_options = text;
  if (std::array<char, 256> name{}; ::gethostname(name.data(), name.size() - 1) == 0)
    environment.hostname = name.data();
  auto conf = discovery::read_resolv_conf(resolver_file("/etc/resolv.conf"), environment);
  if (!options.servers.empty()) conf.servers = options.servers;
  if (options.wait.count() > 0) conf.timeout = options.wait;
  if (options.tries > 0) conf.attempts = options.tries;
  for (auto& server : conf.servers) {
    auto checked = read_dns_server(server);
    if (!checked) return {boost::system::in_place_error, checked.error()};
    server = std::move(*checked);
  }
  if (conf.rotate && options.servers.empty()) {
    auto const first = std::random_device()() % conf.servers.size();
    std::rotate(conf.servers.begin(), conf.servers.begin() + static_cast<std::ptrdiff_t>(first),
                conf.servers.end());
  }
  return {boost::system::in_place_value, std::move(conf)};
}

// Carries out one dns_search. Each query has a channel of its own, because c-ares hides which server said what.
class search_driver {
public:
  search_driver(asio::any_io_executor const& executor, std::string const& name, std::vector<record> kinds,
                discovery::resolv_conf const& conf)
      : conf_(conf), search_(name, std::move(kinds), conf), wake_(executor) {}
  search_driver(search_driver const&) = delete;
  search_driver& operator=(search_driver const&) = delete;

  // `what` names the look-up in an error.
  asio::awaitable<dns_answer> run(std::string what) {
    while (true) {
      has_news_ = false;
      for (auto const& s : search_.advance(now())) transmit(s);
      if (auto const& result = search_.result()) co_return answer_of(*result, what);
      for (auto const& [id, q] : queries_)
        if (!search_.is_open(id)) q.at->close();
      if (has_news_) continue; // A query failed as it was sent.
      wake_.expires_at(to_steady(search_.next_deadline().value_or(base::time_point::max())));
      co_await wake_.async_wait(as_result); // throws when the coroutine is cancelled
    }
  }

private:
  using query_id = discovery::dns_search::query_id;
  struct query {
    search_driver* driver;
    query_id id;
    record kind;
    std::shared_ptr<channel> at;
    dns_answer records{};
  };

  void transmit(discovery::dns_search::send const& s) {
    auto found = queries_.find(s.id);
    if (found == queries_.end()) {
      auto const at = std::make_shared<channel>(wake_.get_executor());
      int status = at->open(conf_);
      if (status == ARES_SUCCESS) status = at->use_server(s.server);
      if (status != ARES_SUCCESS) return report(s.id, status);
      found = queries_.emplace(s.id, query{this, s.id, s.kind, at}).first;
    }
    constexpr int class_in = 1, type_a = 1, type_aaaa = 28, type_srv = 33; // RFC 1035, 3596 and 2782
    int const type = s.kind == record::a ? type_a : s.kind == record::aaaa ? type_aaaa : type_srv;
    ares_query(found->second.at->get(), s.name.c_str(), class_in, type, on_reply, &found->second);
  }

  static void on_reply(void* data, int status, int /*timeouts*/, unsigned char* bytes, int size) {
    if (status == ARES_EDESTRUCTION) return;
    auto& q = *static_cast<query*>(data);
    if (!q.driver->search_.is_open(q.id)) return;
    if (status == ARES_SUCCESS)
      status = q.kind == record::srv ? read_targets(bytes, size, q.records.targets)
                                     : read_addresses(q.kind, bytes, size, q.records.addresses);
    // A reply that has only a CNAME parses well, but has no address.
    if (status == ARES_SUCCESS && q.kind != record::srv && q.records.addresses.empty()) status = ARES_ENODATA;
    q.driver->report(q.id, status);
  }

  void report(query_id id, int status) {
    if (status == ARES_SUCCESS || status == ARES_ENODATA) {
      search_.replied(id, status == ARES_SUCCESS, now());
    } else {
      statuses_[cause_of(status)] = status;
      search_.failed(id, cause_of(status), now());
    }
    has_news_ = true;
    wake_.cancel();
  }

  dns_answer answer_of(discovery::dns_search::outcome const& result, std::string const& what) const {
    if (result.failure)
      return no_records(*result.failure, fmt::format("asked {} for {}: {}", result.server, what,
                                                     ares_strerror(statuses_.at(*result.failure))));
    dns_answer out;
    for (auto const id : result.found_by) {
      auto const& records = queries_.at(id).records;
      out.addresses.insert(out.addresses.end(), records.addresses.begin(), records.addresses.end());
      out.targets.insert(out.targets.end(), records.targets.begin(), records.targets.end());
    }
    return out;
  }

  discovery::resolv_conf conf_;
  discovery::dns_search search_;
  asio::steady_timer wake_;
  bool has_news_ = false;
  std::map<cause, int> statuses_{{cause::timeout, ARES_ETIMEOUT}}; // For the words of c-ares.
  std::map<query_id, query> queries_;
};

// Without `kind` it looks for the addresses of both families.
asio::awaitable<dns_answer> ask_servers(std::string name, std::optional<record> kind, dns_options options) {
  std::optional<dns_turns::turn> ours;
  if (options.turns != nullptr) ours.emplace(co_await options.turns->take());
  auto const conf = resolver_for(options);
  if (!conf) co_return no_records(cause::query_error, conf.error());
  std::vector<record> kinds(1, kind.value_or(record::a));
  if (!kind) kinds.push_back(record::aaaa);
  if (conf->no_aaaa) std::erase(kinds, record::aaaa);
  if (kinds.empty()) co_return dns_answer();
  auto const what = kind ? fmt::format("the records {} of {}", discovery::name_of(*kind), name)
                         : fmt::format("the addresses of {}", name);
  name = discovery::expand_host_alias(resolver_file(std::getenv("HOSTALIASES")), name);
  auto const executor = co_await asio::this_coro::executor;
  search_driver driver(executor, name, std::move(kinds), *conf);
  co_return co_await driver.run(what);
}

dns_answer of_family(std::vector<asio::ip::address> addresses, record kind) {
  std::erase_if(addresses, [&](auto const& a) { return a.is_v6() != (kind == record::aaaa); });
  return {.addresses = std::move(addresses)};
}

} // namespace

base::result<std::string, std::string> read_dns_server(std::string const& text) {
  using result = base::result<std::string, std::string>;
  auto const bad = [&] {
    return result(boost::system::in_place_error,
                  fmt::format("{} is not a valid DNS server; write IP, IP:PORT or [IPv6]:PORT", text));
  };
  error_code ec;
  auto host = text;
  std::string port = std::to_string(dns_port);
  auto const whole = asio::ip::make_address(text, ec);
  if (!ec) host = whole.to_string(); // It names the interface of a zone that is given as a number.
  if (ec) {
    auto const colon = text.rfind(':');
    if (colon == std::string::npos) return bad();
    host = text.substr(0, colon);
    port = text.substr(colon + 1);
    bool const bracketed = host.size() > 2 && host.front() == '[' && host.back() == ']';
    if (bracketed) host = host.substr(1, host.size() - 2);
    auto const address = asio::ip::make_address(host, ec);
    if (ec || bracketed != address.is_v6()) return bad();
    bool const digits = !port.empty() && port.size() <= 5 &&
                        std::all_of(port.begin(), port.end(), [](char c) { return c >= '0' && c <= '9'; });
    if (!digits || std::stoi(port) < 1 || std::stoi(port) > 65'535) return bad();
    return result(boost::system::in_place_value,
                  address.is_v6() ? fmt::format("[{}]:{}", host, port) : fmt::format("{}:{}", host, port));
  }
  return result(boost::system::in_place_value,
                whole.is_v6() ? fmt::format("[{}]:{}", host, port) : fmt::format("{}:{}", host, port));
}

// ---- turns

struct dns_turns::state {
  std::uint64_t last = 0;
  std::size_t taken = 0;
  std::map<std::uint64_t, asio::steady_timer*> waiting; // in their order
  bool over = false;

  // A turn that ends goes to the question that has waited longest.
  void give_on() {
    --taken;
    if (over || waiting.empty()) return;
    auto const first = waiting.begin();
    ++taken;
    auto* const timer = first->second;
    waiting.erase(first);
    timer->cancel();
  }
};

dns_turns::dns_turns() : state_(std::make_shared<state>()) {}
dns_turns::~dns_turns() {
  state_->over = true;
  state_->waiting.clear();
}

dns_turns::turn::~turn() {
  if (!state_) return;
  if (state_->waiting.erase(id_) == 0 && !state_->over) state_->give_on(); // else it waits no more
}

asio::awaitable<dns_turns::turn> dns_turns::take() {
  auto const s = state_;
  asio::steady_timer come(co_await asio::this_coro::executor, asio::steady_timer::time_point::max());
  auto const id = ++s->last;
  if (s->taken < at_once_max)
    ++s->taken;
  else
    s->waiting.emplace(id, &come);
  turn ours(s, id);
  while (s->waiting.contains(id)) co_await come.async_wait(as_result); // throws when it is cancelled
  co_return ours;
}

asio::awaitable<dns_answer> ask_dns(std::string name, discovery::record kind, dns_options options) {
  if (auto const literal = literal_address(name); literal && kind != record::srv)
    co_return of_family(std::vector(1, *literal), kind);
  auto out = co_await ask_servers(name, kind, options);
  // The hosts file comes last here: a container's often has the name of its service, with its own address alone.
  bool const is_unknown = out.problem && out.problem->why == cause::no_such_name;
  if (!is_unknown || kind == record::srv || !options.servers.empty()) co_return out;
  auto const executor = co_await asio::this_coro::executor;
  auto listed = in_hosts_file(executor, name);
  if (listed.empty()) co_return out;
  co_return of_family(std::move(listed), kind);
}

asio::awaitable<dns_answer> look_up(std::string host, dns_options options) {
  auto const executor = co_await asio::this_coro::executor;
  dns_answer out;
  if (auto const literal = literal_address(host))
    out.addresses.push_back(*literal);
  else
    out.addresses = in_hosts_file(executor, host);
  if (!out.addresses.empty()) co_return out;
  co_return co_await ask_servers(host, std::nullopt, options);
}

} // namespace remora::io
