// One search for a server of a URL that takes writes.
//
// Hosts, and the addresses of each, are tried in order. The next one begins when the last has failed, or has had half of the
// time that is left. The earlier ones go on meanwhile, because a slow login looks like a dead server until it succeeds.
#pragma once

#include "io/postgres_connection.hpp"
#include "io/postgres_url.hpp"

#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

namespace remora::io {

using postgres_session = std::unique_ptr<postgres_connection>;

// When each host or address last kept a login waiting in vain. It is then tried after the others.
using slow_postgres_hosts = std::map<std::string, base::time_point>;

class postgres_login {
public:
  postgres_login(asio::io_context& context, postgres_url const& url, slow_postgres_hosts& slow_hosts,
                 base::time_point wanted_by);

  // It goes on for some seconds after wanted_by(), for the sake of later statements. Its result is null if it fails.
  asio::awaitable<postgres_session> run();
  void give_up();

  base::time_point began_at() const { return began_at_; }
  base::time_point wanted_by() const { return wanted_by_; }
  std::string problems() const; // It also names the servers that have not answered yet.

private:
  using candidates = std::span<postgres_host const>;

  asio::awaitable<void> try_all(std::vector<postgres_host> hosts, base::time_point until);
  asio::awaitable<void> try_in_order(candidates hosts, base::time_point until);
  asio::awaitable<void> try_first(postgres_host const& host, base::time_point until,
                                  asio::steady_timer& turn);
  asio::awaitable<void> try_others(candidates hosts, base::time_point until, asio::steady_timer& turn);
  asio::awaitable<void> try_name(postgres_host const& host, base::time_point until);
  asio::awaitable<void> try_address(postgres_host const& host);
  asio::awaitable<void> log_in_to_write(postgres_host const& host);
  std::size_t await_answer_of(std::string const& server);

  asio::io_context& context_;
  postgres_url const& url_;
  slow_postgres_hosts& slow_hosts_;
  base::time_point began_at_;
  base::time_point wanted_by_;
  asio::steady_timer end_;
  std::vector<std::string> problems_;
  postgres_session found_;
};

} // namespace remora::io
