#include "io/postgres.hpp"

#include "io/clock.hpp"
#include "io/postgres_connection.hpp"
#include "io/postgres_url.hpp"
#include "io/resolve.hpp"

#include <boost/asio/post.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

namespace remora::io {

namespace {

using hosts::sql_result;
using postgres_session = std::unique_ptr<postgres_connection>;

constexpr std::size_t silent_hosts_max = 256;

asio::awaitable<std::optional<sql_result>> unless_late(asio::awaitable<sql_result> work,
                                                       base::time_point until) {
  using namespace asio::experimental::awaitable_operators;
  asio::steady_timer limit(co_await asio::this_coro::executor, to_steady(until));
  auto first = co_await (std::move(work) || limit.async_wait(as_result));
  std::optional<sql_result> out;
  if (auto* const result = std::get_if<sql_result>(&first)) out = std::move(*result);
  co_return out;
}

asio::awaitable<sql_result> addresses_as_rows(std::string host) {
  dns_options const system_resolver;
  auto const found = co_await resolve(host, system_resolver);
  sql_result out{.error = found.error};
  for (auto const& address : found.addresses) out.rows.push_back(address.to_string());
  co_return out;
}

// target_session_attrs would trust what a pooler remembers of an earlier server.
asio::awaitable<sql_result> log_in_to_write(postgres_connection& connection, postgres_url const& url,
                                            postgres_host const& host) {
  auto const connection_string = url.for_host(host);
  auto out = co_await connection.log_in(connection_string);
  hosts::sql_statement const question{.sql = "SHOW transaction_read_only"};
  if (out.error.empty()) out = co_await connection.run(question);
  if (out.error.empty() && (out.rows.empty() || out.rows.front() != "off"))
    out.error =
        fmt::format("the database at {} is a standby or read-only; connect to the primary", host.text());
  co_return out;
}

} // namespace

struct postgres_pool::state {
  state(asio::io_context& context, std::string const& text)
      : url(read_postgres_url(text)), freed(context, asio::steady_timer::time_point::max()) {}

  asio::awaitable<sql_result> run(hosts::sql_statement statement);
  asio::awaitable<sql_result> wait_for_turn();
  asio::awaitable<sql_result> run_in_turn(hosts::sql_statement const& statement, base::time_point deadline);
  asio::awaitable<postgres_session> connect(std::vector<postgres_host> candidates, base::time_point deadline,
                                            std::string& errors);
  postgres_session take_idle();

  base::result<postgres_url, std::string> url;
  std::vector<postgres_session> idle;
  std::size_t running = 0;
  asio::steady_timer freed; // It is cancelled when a statement ends.
  std::map<std::string, base::time_point> silent_at;
};

asio::awaitable<sql_result> postgres_pool::state::run(hosts::sql_statement statement) {
  auto const deadline = now() + statement.timeout;
  while (running >= connections_max && now() < deadline) {
    auto waiting = unless_late(wait_for_turn(), deadline);
    co_await std::move(waiting);
  }
  sql_result out;
  if (now() >= deadline) {
    out.error =
        fmt::format("none of the {} connections to the database became free in time", connections_max);
    co_return out;
  }
  ++running;
  out = co_await run_in_turn(statement, deadline);
  --running;
  freed.cancel();
  co_return out;
}

asio::awaitable<sql_result> postgres_pool::state::wait_for_turn() {
  if (running >= connections_max) co_await freed.async_wait(as_result);
  co_return sql_result();
}

asio::awaitable<sql_result> postgres_pool::state::run_in_turn(hosts::sql_statement const& statement,
                                                              base::time_point deadline) {
  if (statement.needs_new_connection) idle.clear();
  sql_result failed;
  auto connection = take_idle();
  if (!connection) connection = co_await connect(url->hosts, deadline, failed.error);
  if (!connection) co_return failed;
  auto asking = unless_late(connection->run(statement), deadline);
  auto result = co_await std::move(asking);
  if (result && connection->is_reusable())
    idle.push_back(std::move(connection));
  else
    idle.clear();
  if (result) co_return std::move(*result);
  failed.error = "the database did not answer in time";
  co_return failed;
}

// The candidates are hosts, or the addresses of one. Each but the last gets half of the time that is left, and one that has
// been silent is tried after the others.
asio::awaitable<postgres_session> postgres_pool::state::connect(std::vector<postgres_host> candidates,
                                                                base::time_point deadline,
                                                                std::string& errors) {
  if (silent_at.size() > silent_hosts_max) silent_at.clear();
  std::stable_sort(candidates.begin(), candidates.end(), [this](auto const& a, auto const& b) {
    return silent_at[a.text()] < silent_at[b.text()];
  });
  auto const succeeded = [&errors](std::optional<sql_result> const& result, std::string const& server) {
    auto const error = result ? result->error : server + " did not answer in time";
    if (!error.empty()) errors += (errors.empty() ? "" : "; ") + error;
    return error.empty();
  };
  for (auto const& host : candidates) {
    auto until = &host == &candidates.back() ? deadline : now() + (deadline - now()) / 2;
    postgres_session connection;
    if (host.needs_lookup()) {
      auto looking = unless_late(addresses_as_rows(host.name), until);
      auto const found = co_await std::move(looking);
      std::vector<postgres_host> addresses;
      if (succeeded(found, "the name server for " + host.name))
        for (auto const& address : found->rows) addresses.push_back({host.name, address, host.port});
      connection = co_await connect(addresses, until, errors);
    } else {
      if (url->connect_timeout) until = std::min(until, now() + *url->connect_timeout);
      connection = std::make_unique<postgres_connection>();
      auto logging_in = unless_late(log_in_to_write(*connection, *url, host), until);
      auto const result = co_await std::move(logging_in);
      if (!succeeded(result, "the database at " + host.text())) connection.reset();
    }
    silent_at[host.text()] = !connection && now() >= until ? now() : base::time_point();
    if (connection) co_return connection;
  }
  co_return nullptr;
}

postgres_session postgres_pool::state::take_idle() {
  while (!idle.empty()) {
    auto connection = std::move(idle.back());
    idle.pop_back();
    if (connection->is_reusable()) return connection;
  }
  return nullptr;
}

postgres_pool::postgres_pool(asio::io_context& context, std::string const& url)
    : context_(context), state_(std::make_shared<state>(context, url)) {}

void postgres_pool::run(hosts::sql_statement statement, std::function<void(sql_result)> done) {
  if (!state_->url)
    return asio::post(context_,
                      [done = std::move(done), why = state_->url.error()] { done({.error = why}); });
  asio::co_spawn(context_, state_->run(std::move(statement)),
                 [kept = state_, done = std::move(done)](std::exception_ptr problem, sql_result result) {
                   rethrow(std::move(problem));
                   done(std::move(result));
                 });
}

std::optional<std::string> find_wrong_postgres_url(std::string const& url, bool may_have_password) {
  auto const read = read_postgres_url(url);
  if (!read) return read.error();
  if (read->has_password && !may_have_password)
    return "other users can read a command line, so give a URL with a password in REMORA_POSTGRES_URL or in "
           "the configuration file";
  return std::nullopt;
}

} // namespace remora::io
