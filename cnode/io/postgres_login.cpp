#include "io/postgres_login.hpp"

#include "io/clock.hpp"
#include "io/resolve.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <utility>

namespace remora::io {

namespace {

constexpr std::size_t slow_hosts_max = 256;
constexpr auto slow_failure = std::chrono::seconds(1);
constexpr auto login_overtime = std::chrono::seconds(10);

// Unlike cancel(), this also ends a wait that has not begun yet.
void expire_now(asio::steady_timer& timer) { timer.expires_after({}); }

} // namespace

postgres_login::postgres_login(asio::io_context& context, postgres_url const& url,
                               slow_postgres_hosts& slow_hosts, base::time_point wanted_by)
    : context_(context), url_(url), slow_hosts_(slow_hosts), began_at_(now()), wanted_by_(wanted_by),
      end_(context, to_steady(wanted_by + login_overtime)) {}

asio::awaitable<postgres_session> postgres_login::run() {
  using namespace asio::experimental::awaitable_operators;
  if (slow_hosts_.size() > slow_hosts_max) slow_hosts_.clear();
  auto searching = try_all(url_.hosts, wanted_by_);
  co_await (std::move(searching) || end_.async_wait(as_result));
  co_return std::move(found_);
}

void postgres_login::give_up() { expire_now(end_); }

std::string postgres_login::problems() const {
  auto texts = problems_;
  std::erase(texts, "");
  return texts.empty() ? "the database did not answer in time" : fmt::to_string(fmt::join(texts, "; "));
}

asio::awaitable<void> postgres_login::try_all(std::vector<postgres_host> hosts, base::time_point until) {
  std::stable_sort(hosts.begin(), hosts.end(), [this](auto const& a, auto const& b) {
    return slow_hosts_[a.text()] < slow_hosts_[b.text()];
  });
  if (!hosts.empty()) co_await try_in_order(hosts, until);
}

asio::awaitable<void> postgres_login::try_in_order(candidates hosts, base::time_point until) {
  using namespace asio::experimental::awaitable_operators;
  auto const share = hosts.size() == 1 ? until : now() + (until - now()) / 2;
  asio::steady_timer turn(end_.get_executor(), to_steady(share));
  auto first = try_first(hosts.front(), share, turn);
  auto others = try_others(hosts, until, turn);
  co_await (std::move(first) && std::move(others));
}

asio::awaitable<void> postgres_login::try_first(postgres_host const& host, base::time_point until,
                                                asio::steady_timer& turn) {
  auto trying = host.needs_lookup() ? try_name(host, until) : try_address(host);
  co_await std::move(trying);
  expire_now(turn);
}

asio::awaitable<void> postgres_login::try_others(candidates hosts, base::time_point until,
                                                 asio::steady_timer& turn) {
  if (hosts.size() == 1) co_return;
  auto const slow_from = std::min(turn.expiry(), to_steady(now() + slow_failure));
  co_await turn.async_wait(as_result);
  if (found_) co_return;
  slow_hosts_[hosts.front().text()] = to_steady(now()) >= slow_from ? now() : base::time_point();
  co_await try_in_order(hosts.subspan(1), until);
}

asio::awaitable<void> postgres_login::try_name(postgres_host const& host, base::time_point until) {
  auto const problem = await_answer_of("the name server for " + host.name);
  dns_options const system_resolver;
  auto const found = co_await resolve(host.name, system_resolver);
  problems_[problem] = found.error;
  std::vector<postgres_host> addresses;
  addresses.reserve(found.addresses.size());
  for (auto const& address : found.addresses)
    addresses.push_back({host.name, address.to_string(), host.port});
  auto trying = try_all(std::move(addresses), until);
  co_await std::move(trying);
}

asio::awaitable<void> postgres_login::try_address(postgres_host const& host) {
  using namespace asio::experimental::awaitable_operators;
  asio::steady_timer limit(end_.get_executor(), asio::steady_timer::time_point::max());
  if (url_.connect_timeout) limit.expires_after(*url_.connect_timeout);
  auto logging_in = log_in_to_write(host);
  co_await (std::move(logging_in) || limit.async_wait(as_result));
}

// target_session_attrs would trust what a pooler remembers of an earlier server.
asio::awaitable<void> postgres_login::log_in_to_write(postgres_host const& host) {
  auto const server = "the database at " + host.text();
  auto const problem = await_answer_of(server);
  auto const connection_string = url_.for_host(host);
  auto connection = std::make_unique<postgres_connection>(context_);
  auto result = co_await connection->log_in(connection_string);
  hosts::sql_statement const question{.sql = "SHOW transaction_read_only; SELECT pg_backend_pid()"};
  if (result.error.empty()) result = co_await connection->run(question);
  if (result.error.empty() && (result.rows.empty() || result.rows.front() != "off"))
    result.error = server + " is a standby or read-only; connect to the primary";
  problems_[problem] = result.error;
  if (!result.error.empty() || found_) co_return;
  connection->first_backend = result.rows.back();
  found_ = std::move(connection);
  slow_hosts_.erase(host.text());
  slow_hosts_.erase(postgres_host{.name = host.name, .port = host.port}.text());
  expire_now(end_);
}

std::size_t postgres_login::await_answer_of(std::string const& server) {
  problems_.push_back(server + " did not answer in time");
  return problems_.size() - 1;
}

} // namespace remora::io
