// Names of hosts, and questions to the domain name system, by c-ares, carried by Asio: one question, one
// answer, no thread. The system's resolver (getaddrinfo) is used nowhere, because it can neither ask for SRV
// records nor tell an empty answer from a name that does not exist, and a slow server would hold up whoever
// asks behind it: it waits in threads, and a process has few of them.
//
//   auto const said = co_await io::ask_dns("db.example.org", discovery::record::a, {});
//
// A host is looked for in the hosts file first, and then in DNS, in the search list too. The order and the
// other sources of nsswitch.conf (mdns, LDAP) are not followed: they are libraries that wait as they like.
//
// Each question reads resolv.conf anew, so that a changed one counts. It, and the hosts file, are files of
// the system's administrator, read at once. c-ares only carries single queries, and repeats a truncated one by TCP.
// The search list, the order of servers and the timeouts are in discovery/dns_search.hpp, because those of c-ares
// differ from glibc's and between its own releases.
//
// LOCALDOMAIN, RES_OPTIONS and HOSTALIASES apply as in glibc. The options sortlist, trust-ad, single-request,
// single-request-reopen and no-reload are ignored, and IPv4 addresses come first. The next server is queried while one is
// silent, and the search list goes on after a timeout or a refusal, as in OTP's inet_res.
//
// The cancellation of the awaiting coroutine ends the question.
#pragma once

#include "base/result.hpp"
#include "discovery/types.hpp"
#include "io/asio.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace remora::io {

// How many questions are on their way at once, of all that share this: each has a socket for every server. The
// others wait for their turn, in their order, and leave when they are cancelled. What the hosts file knows
// asks nobody, and never waits.
class dns_turns {
  struct state;

public:
  static constexpr std::size_t at_once_max = 128;

  dns_turns();
  dns_turns(dns_turns const&) = delete;
  dns_turns& operator=(dns_turns const&) = delete;
  ~dns_turns(); // turns that were given are kept; what waits for one is not called any more

  // Gives itself back.
  class turn {
  public:
    turn() = default;
    turn(turn&& other) noexcept : state_(std::exchange(other.state_, nullptr)), id_(other.id_) {}
    turn& operator=(turn&&) = delete;
    ~turn();

  private:
    friend class dns_turns;
    turn(std::shared_ptr<state> s, std::uint64_t id) : state_(std::move(s)), id_(id) {}
    std::shared_ptr<state> state_;
    std::uint64_t id_ = 0;
  };
  asio::awaitable<turn> take();

private:
  std::shared_ptr<state> state_;
};

// Another resolver, which resolve() asks before DNS. It returns no address for a host that it does not know.
using host_finder = std::function<asio::awaitable<std::vector<asio::ip::address>>(std::string host)>;

struct dns_options {
  std::vector<std::string> servers{}; // IP[:PORT], [IPv6]:PORT; empty: the system's
  std::chrono::milliseconds wait{0};  // for each try; 0: `timeout` of resolv.conf
  int tries = 0;                      // at each server; 0: `attempts` of resolv.conf
  dns_turns* turns = nullptr;         // none: it is asked at once
  host_finder const* first = nullptr;
  std::string node{}; // If the host is that of a node, `first` is asked for this NAME@HOST.
};

// IP, IP:PORT, [IPv6]:PORT as c-ares takes it; the error is a sentence.
base::result<std::string, std::string> read_dns_server(std::string const& text);

struct dns_answer {
  std::optional<discovery::failed> problem{}; // none: found, also when the name has no records of that kind
  std::vector<asio::ip::address> addresses{};
  std::vector<discovery::target> targets{}; // hosts without the dot at their end
};

// The records of one kind. A name without a dot at its end is looked for in the system's search list as well.
// An address stands for itself, and the hosts file for a name that the system's servers do not know.
asio::awaitable<dns_answer> ask_dns(std::string name, discovery::record kind, dns_options options);

// The addresses of a host, of both families: literals as they are, then the hosts file, then A and AAAA.
asio::awaitable<dns_answer> look_up(std::string host, dns_options options);

} // namespace remora::io
