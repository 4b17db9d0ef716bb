#include "io/postgres_login.hpp"

#include "io/clock.hpp"
#include "io/resolve.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <utility>
#include <variant>

namespace remora::io {

namespace {

constexpr std::size_t slow_hosts_max = 256;
constexpr auto slow_failure = std::chrono::seconds(1);
constexpr auto login_overtime = std::chrono::seconds(10);
constexpr auto pause_without_place = std::chrono::milliseconds(25);

// Unlike cancel(), this also ends a wait that has not begun yet.
void expire_now(asio::steady_timer& timer) { timer.expires_after({}); }

} // namespace

postgres_login::postgres_login(asio::io_context& context, postgres_url const& url,
                               slow_postgres_hosts& slow_hosts, login_limit& limit,
                               base::time_point wanted_by)
    : context_(context), url_(url), slow_hosts_(slow_hosts), limit_(limit), wanted_by_(wanted_by),
      end_(context, to_steady(wanted_by + login_overtime)) {}

asio::awaitable<postgres_session> postgres_login::run() {
  using namespace asio::experimental::awaitable_operators;
  if (slow_hosts_.size() > slow_hosts_max) slow_hosts_.clear();
  auto hosts = url_.hosts;
  auto searching = try_all(hosts, wanted_by_);
  co_await (std::move(searching) || end_.async_wait(as_result));
  co_return std::move(found_);
}

void postgres_login::give_up() { expire_now(end_); }

std::string postgres_login::problems() const {
  auto texts = problems_;
  std::erase(texts, "");
  return texts.empty() ? "the database did not answer in time" : fmt::to_string(fmt::join(texts, "; "));
}

asio::awaitable<void> postgres_login::try_all(candidates hosts, base::time_point until) {
  using namespace asio::experimental::awaitable_operators;
  if (hosts.empty()) co_return;
  attempt ours{.end = asio::steady_timer(context_, asio::steady_timer::time_point::max())};
  co_await choose_first(hosts, ours);
  if (!ours.place) co_return; // The next login begins with the addresses that this one has not reached.
  auto const share = hosts.size() == 1 ? until : now() + (until - now()) / 2;
  asio::steady_timer turn(context_, to_steady(share));
  auto first = try_first(hosts.front(), ours, share, turn);
  auto others = try_others(hosts, until, turn);
  co_await (std::move(first) && std::move(others));
}

// Slow hosts take turns, so that logins do not spend all places on one of them.
asio::awaitable<void> postgres_login::choose_first(candidates hosts, attempt& ours) {
  auto const end = [&ours] { expire_now(ours.end); };
  auto const slow_at = [this](postgres_host const& host) -> auto& { return slow_hosts_[host.text()]; };
  for (asio::steady_timer pause(context_);; co_await pause.async_wait(as_result)) {
    auto const best = std::ranges::min_element(hosts, {}, slow_at);
    std::rotate(hosts.begin(), best, best + 1);
    auto const& host = hosts.front();
    ours.place =
        limit_.admit({.address = host.text(), .began_at = now(), .wanted_by = wanted_by_, .end = end});
    if (ours.place && slow_at(host) != base::time_point()) slow_at(host) = now();
    if (ours.place || now() >= wanted_by_) co_return;
    pause.expires_after(pause_without_place);
  }
}

asio::awaitable<void> postgres_login::try_first(postgres_host const& host, attempt& ours,
                                                base::time_point until, asio::steady_timer& turn) {
  auto trying = host.needs_lookup() ? try_name(host, ours, until) : try_address(host, ours);
  co_await std::move(trying);
  ours.place.reset();
  expire_now(turn);
}

asio::awaitable<void> postgres_login::try_others(candidates hosts, base::time_point until,
                                                 asio::steady_timer& turn) {
  if (hosts.size() == 1) co_return;
  auto const slow_from = std::min(turn.expiry(), to_steady(now() + slow_failure));
  co_await turn.async_wait(as_result);
  if (found_) co_return;
  slow_hosts_[hosts.front().text()] = to_steady(now()) >= slow_from ? now() : base::time_point();
  co_await try_all(hosts.subspan(1), until);
}

asio::awaitable<void> postgres_login::try_name(postgres_host const& host, attempt& ours,
                                               base::time_point until) {
  using namespace asio::experimental::awaitable_operators;
  auto const problem = await_answer_of("the name server for " + host.name);
  dns_options const system_resolver;
  auto resolving = resolve(host.name, system_resolver);
  auto const first = co_await (std::move(resolving) || ours.end.async_wait(as_result));
  if (!std::holds_alternative<resolved>(first)) co_return;
  ours.place.reset();
  auto const& found = std::get<resolved>(first);
  problems_[problem] = found.error;
  std::vector<postgres_host> addresses;
  addresses.reserve(found.addresses.size());
  for (auto const& address : found.addresses)
    addresses.push_back({host.name, address.to_string(), host.port});
  auto trying = try_all(addresses, until);
  co_await std::move(trying);
}

asio::awaitable<void> postgres_login::try_address(postgres_host const& host, attempt& ours) {
  using namespace asio::experimental::awaitable_operators;
  if (url_.connect_timeout)
    ours.end.expires_at(std::min(ours.end.expiry(), to_steady(now() + *url_.connect_timeout)));
  auto logging_in = log_in_to_write(host);
  co_await (std::move(logging_in) || ours.end.async_wait(as_result));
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
