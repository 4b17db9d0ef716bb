// One connection of libpq, on Asio. It has no timeouts: its user cancels the coroutine, and then destroys it.
#pragma once

#include "hosts/sql.hpp"
#include "io/asio.hpp"
#include "io/postgres_worker.hpp"

#include <memory>
#include <string>

struct pg_conn;
struct pg_result;

namespace remora::io {

class postgres_connection {
public:
  explicit postgres_connection(asio::io_context& context);
  postgres_connection(postgres_connection const&) = delete;
  postgres_connection& operator=(postgres_connection const&) = delete;
  ~postgres_connection();

  asio::awaitable<hosts::sql_result> log_in(std::string connection_string);
  asio::awaitable<hosts::sql_result> run(hosts::sql_statement const& statement);

  // A server sends to an idle session only to end it, so unread input counts against it.
  bool is_reusable() const;

  // Whether data has arrived, or the server has acknowledged some, since the statement began or this was last asked.
  bool has_moved();

  // The pid that the server gave at the login. A pooler makes one up.
  std::string announced_backend() const;
  std::string first_backend; // The pid of the backend that ran the first statement.

private:
  struct shared_handle;

  asio::awaitable<void> wait_until_ready(bool reads, bool writes);
  bool send(hosts::sql_statement const& statement);
  bool has_decrypted_input() const;
  void add(pg_result const* part, hosts::sql_result& to);
  hosts::sql_result failure() const;

  postgres_worker& worker_;
  std::shared_ptr<shared_handle> shared_;
  pg_conn* handle_ = nullptr;
  bool is_read_only_ = false;
  bool was_ready_ = false;
  int unacknowledged_ = 0;
};

} // namespace remora::io
