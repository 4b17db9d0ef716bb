// Runs statements in the PostgreSQL database of a URL, through libpq.
//
// Each statement has one deadline. A connection that misses it, is lost or turns out to be read-only is closed together with
// the idle ones, because they lead to the same server. The next statement looks the hosts up again, and logs in at the first
// that takes writes. Nothing is repeated here: after an error that is not the server's, a statement may have committed.
//
// A small hosted plan has few connections for all nodes and their leases. So the pool keeps spare ones for the next burst only
// while the server has room. A statement takes whichever is free first, and while one works, a refused login fails no statement.
#pragma once

#include "hosts/sql.hpp"
#include "io/asio.hpp"

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>

namespace remora::io {

// It connects to nothing, and its answer has no part of the password.
std::optional<std::string> find_wrong_postgres_url(std::string const& url, bool may_have_password = true);

class postgres_pool {
public:
  static constexpr std::size_t connections_max = 10; // Further statements wait for one.

  postgres_pool(asio::io_context& context, std::string const& url);
  postgres_pool(postgres_pool const&) = delete;
  postgres_pool& operator=(postgres_pool const&) = delete;
  ~postgres_pool(); // Until then, an idle connection keeps the context at work.

  // It answers once, and never from inside the call. A statement outlives its pool.
  void run(hosts::sql_statement statement, std::function<void(hosts::sql_result)> done);

private:
  class state;
  asio::io_context& context_;
  std::shared_ptr<state> state_;
};

} // namespace remora::io
