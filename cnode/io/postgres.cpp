#include "io/postgres.hpp"

#include "io/clock.hpp"
#include "io/postgres_login.hpp"
#include "io/postgres_room.hpp"

#include <boost/asio/post.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <deque>
#include <functional>
#include <iterator>
#include <utility>
#include <vector>

namespace remora::io {

namespace {

using hosts::sql_result;

constexpr auto review_period = std::chrono::seconds(2);
constexpr auto wait_before_login = std::chrono::milliseconds(50);
constexpr auto pause_after_refusal = std::chrono::seconds(1);
constexpr auto silence_step = std::chrono::seconds(1);
// A connection is spare if the load needs fewer, or after this long. The last outlasts the pause between two renewals of a lease.
constexpr auto spare_after = std::chrono::seconds(4);
constexpr auto last_spare_after = std::chrono::seconds(30);
constexpr auto spare_idle_max = std::chrono::seconds(70); // Bursts can be a minute apart.

constexpr auto spare_check_timeout = std::chrono::milliseconds(500);
// A login is a repeat if it began this soon after one that is not. At the limit, repeats make way once they are old enough.
constexpr auto repeat_span = std::chrono::seconds(4);
constexpr auto repeat_age_min = std::chrono::seconds(1);

// How many connections the statements of this period or the last would keep busy for a third of the time.
class connection_demand {
public:
  void set(std::size_t statements, base::time_point at) {
    this_period_ += statements_ * (at - std::exchange(since_, at));
    statements_ = static_cast<int>(statements);
  }
  void begin_period() { last_period_ = std::exchange(this_period_, {}); }
  std::size_t connections() const {
    return 1 + static_cast<std::size_t>(3 * std::max(this_period_, last_period_) / review_period);
  }

private:
  int statements_ = 0;
  base::time_point since_;
  base::duration this_period_{};
  base::duration last_period_{};
};

struct sql_job {
  hosts::sql_statement statement;
  std::function<void(sql_result)> done;
  base::time_point arrived_at;

  base::time_point deadline() const { return arrived_at + statement.timeout; }
};

struct pooled_session {
  postgres_session connection;
  base::time_point opened_at;
  base::time_point used_at = opened_at;
  base::time_point heard_at = opened_at; // This also counts the pool's own questions.
  bool is_spare = false;

  bool needs_check() const { return is_spare && now() - heard_at >= spare_check_timeout; }
};

asio::awaitable<void> wait_until_late(postgres_connection& connection, sql_job const& job) {
  bool const is_extended = job.statement.times_only_silence;
  asio::steady_timer timer(co_await asio::this_coro::executor);
  for (auto until = is_extended ? now() + job.statement.timeout : job.deadline(); now() < until;) {
    timer.expires_at(to_steady(std::min(until, now() + silence_step)));
    if (auto const [cancelled] = co_await timer.async_wait(as_result); cancelled) co_return;
    if (is_extended && connection.has_moved()) until = now() + job.statement.timeout;
  }
}

// The result is empty if the job is late.
asio::awaitable<std::optional<sql_result>> run_in_time(pooled_session& session, sql_job const& job) {
  using namespace asio::experimental::awaitable_operators;
  auto asking = session.connection->run(job.statement);
  auto watching = wait_until_late(*session.connection, job);
  auto first = co_await (std::move(asking) || std::move(watching));
  session.heard_at = now();
  auto* const result = std::get_if<sql_result>(&first);
  co_return result != nullptr ? std::optional(std::move(*result)) : std::nullopt;
}

} // namespace

class postgres_pool::state : public std::enable_shared_from_this<state> {
public:
  state(asio::io_context& context, std::string const& text)
      : context_(context), url_(read_postgres_url(text)), timer_(context) {}

  void add(sql_job job);
  void close();

private:
  void advance();
  void fail(sql_job job, std::string const& why);
  void fail_late_jobs();
  void start_jobs();
  asio::awaitable<void> run(sql_job job, pooled_session session);
  asio::awaitable<void> check(pooled_session spare);
  void put_back(pooled_session session);
  std::size_t open_connections() const { return running_ + checking_ + idle_.size(); }
  void start_logins();
  bool make_room_for_login();
  bool end_a_repeat(base::duration age_min);
  asio::awaitable<void> log_in(std::shared_ptr<postgres_login> login);
  std::size_t awaited_logins() const;
  void review();
  void review_spares();
  asio::awaitable<void> keep_if_room(pooled_session spare);
  void wake_at(base::time_point at);
  void spawn(asio::awaitable<void> work);

  asio::io_context& context_;
  base::result<postgres_url, std::string> url_;
  std::deque<sql_job> waiting_;
  std::size_t running_ = 0;
  std::size_t checking_ = 0;
  // The oldest is at the back, and is used first. Its server has the plans cached, and the others become idle.
  std::deque<pooled_session> idle_;
  std::vector<std::shared_ptr<postgres_login>> logins_;
  std::shared_ptr<postgres_login> last_login_;
  slow_postgres_hosts slow_hosts_;
  connection_demand demand_;
  postgres_room room_;
  base::time_point keeps_no_spares_until_;
  base::time_point next_login_at_;
  base::time_point next_review_at_;
  base::time_point wakes_at_ = base::time_point::max();
  asio::steady_timer timer_;
  bool is_closed_ = false;
};

void postgres_pool::state::add(sql_job job) {
  if (!url_) return fail(std::move(job), url_.error());
  if (job.statement.needs_new_connection)
    std::erase_if(idle_, [](auto const& one) { return one.heard_at != one.opened_at; });
  waiting_.push_back(std::move(job));
  advance();
}

void postgres_pool::state::close() {
  is_closed_ = true;
  advance();
}

void postgres_pool::state::advance() {
  fail_late_jobs();
  start_jobs();
  // Statements that wait for a database that is away say nothing about the load.
  demand_.set(running_ == 0 ? 0 : running_ + waiting_.size(), now());
  review();
  start_logins();
  while (waiting_.empty() && end_a_repeat({})) continue;
  if (!is_closed_ || !waiting_.empty()) return;
  idle_.clear();
  for (auto const& login : logins_) login->give_up();
  timer_.cancel();
}

void postgres_pool::state::fail(sql_job job, std::string const& why) {
  asio::post(context_, [done = std::move(job.done), why] { done({.error = why}); });
}

void postgres_pool::state::fail_late_jobs() {
  auto const at = now();
  for (auto job = waiting_.begin(); job != waiting_.end();) {
    if (at < job->deadline()) {
      wake_at((job++)->deadline());
      continue;
    }
    fail(std::move(*job), last_login_
                              ? last_login_->problems()
                              : fmt::format("none of the {} connections to the database became free in time",
                                            connections_max));
    job = waiting_.erase(job);
  }
}

// The server may have died since the last burst. A statement that is lost with a connection may have committed, so spare ones are
// checked first.
void postgres_pool::state::start_jobs() {
  while (!waiting_.empty() && !idle_.empty()) {
    auto const trusted =
        std::find_if_not(idle_.rbegin(), idle_.rend(), std::mem_fn(&pooled_session::needs_check));
    bool const needs_check = trusted == idle_.rend();
    if (needs_check && checking_ >= waiting_.size()) return;
    auto const chosen = std::prev(needs_check ? idle_.end() : trusted.base());
    auto session = std::move(*chosen);
    idle_.erase(chosen);
    if (!session.connection->is_reusable()) continue;
    if (needs_check) {
      ++checking_;
      spawn(check(std::move(session)));
      continue;
    }
    ++running_;
    auto work = run(std::move(waiting_.front()), std::move(session));
    waiting_.pop_front();
    spawn(std::move(work));
  }
}

asio::awaitable<void> postgres_pool::state::run(sql_job job, pooled_session session) {
  auto result = co_await run_in_time(session, job);
  --running_;
  session.used_at = now();
  session.is_spare = false;
  if (result && session.connection->is_reusable())
    put_back(std::move(session));
  else
    idle_.clear();
  if (result)
    job.done(std::move(*result));
  else
    fail(std::move(job), "the database did not answer in time");
}

// Without an answer, the statements get new connections. On a link that is only slow, later checks would fail too.
asio::awaitable<void> postgres_pool::state::check(pooled_session spare) {
  sql_job const job{
      .statement = {.sql = "SELECT 1", .timeout = spare_check_timeout}, .done = {}, .arrived_at = now()};
  auto const answer = co_await run_in_time(spare, job);
  --checking_;
  if (answer && answer->error.empty()) {
    put_back(std::move(spare));
  } else {
    std::erase_if(idle_, std::mem_fn(&pooled_session::needs_check));
    keeps_no_spares_until_ = now() + spare_idle_max;
  }
}

void postgres_pool::state::put_back(pooled_session session) {
  auto const place =
      std::ranges::find_if(idle_, [&](auto const& one) { return one.opened_at < session.opened_at; });
  idle_.insert(place, std::move(session));
}

// A busy connection is usually free again sooner than a login ends.
void postgres_pool::state::start_logins() {
  for (auto begun = checking_ + awaited_logins();
       begun < waiting_.size() && running_ + begun < connections_max; ++begun) {
    auto const& job = waiting_[begun];
    auto const open = running_ + begun;
    auto const wanted_at = open < demand_.connections() ? job.arrived_at : job.arrived_at + wait_before_login;
    if (auto const at = std::max(wanted_at, next_login_at_); open > 0 && now() < at) return wake_at(at);
    if (!make_room_for_login()) return wake_at(now() + wait_before_login);
    last_login_ = std::make_shared<postgres_login>(context_, *url_, slow_hosts_, job.deadline());
    logins_.push_back(last_login_);
    spawn(log_in(last_login_));
  }
}

bool postgres_pool::state::make_room_for_login() {
  return logins_.size() < connections_max || end_a_repeat(repeat_age_min);
}

// A slow server looks like a dead one. So some old logins keep their time, while new ones look for a server that is back. Once a
// connection works, the server is only slow, and all keep theirs.
bool postgres_pool::state::end_a_repeat(base::duration age_min) {
  if (open_connections() > 0) return false;
  base::time_point repeats_until;
  for (auto const& one : logins_) {
    if (one->began_at() >= repeats_until) {
      repeats_until = one->began_at() + repeat_span;
    } else if (now() >= std::max(one->wanted_by(), one->began_at() + age_min)) {
      auto const ended = one;
      std::erase(logins_, ended);
      ended->give_up();
      return true;
    }
  }
  return false;
}

asio::awaitable<void> postgres_pool::state::log_in(std::shared_ptr<postgres_login> login) {
  auto connection = co_await login->run();
  std::erase(logins_, login);
  if (connection) {
    last_login_.reset();
    if (open_connections() < connections_max)
      idle_.push_front({.connection = std::move(connection), .opened_at = now()});
  } else if (now() < login->wanted_by()) {
    last_login_ = login;
    next_login_at_ = now() + pause_after_refusal;
    // The server works, so this is a limit, and it may be one that it does not show.
    if (open_connections() > 0) keeps_no_spares_until_ = now() + spare_idle_max;
    if (running_ + checking_ + awaited_logins() == 0)
      for (auto& job : std::exchange(waiting_, {})) fail(std::move(job), login->problems());
  }
}

// A login that is overdue has probably met a dead server, so no statement relies on it.
std::size_t postgres_pool::state::awaited_logins() const {
  auto const is_awaited = [at = now()](auto const& login) { return at < login->wanted_by(); };
  return static_cast<std::size_t>(std::ranges::count_if(logins_, is_awaited));
}

void postgres_pool::state::review() {
  if (now() >= next_review_at_) {
    next_review_at_ = now() + review_period;
    demand_.begin_period();
    review_spares();
  }
  if (open_connections() + waiting_.size() > 0) wake_at(next_review_at_);
}

void postgres_pool::state::review_spares() {
  std::erase_if(idle_, [](auto const& one) {
    return now() - one.used_at >= spare_idle_max || !one.connection->is_reusable();
  });
  auto needed = idle_.begin();
  for (auto open = open_connections(); needed != idle_.end(); ++needed, --open)
    if (open <= demand_.connections() &&
        now() - needed->used_at < (open == 1 ? last_spare_after : spare_after))
      break;
  std::for_each(idle_.begin(), needed, [](auto& one) { one.is_spare = true; });
  if (now() < keeps_no_spares_until_) {
    idle_.erase(idle_.begin(), needed);
  } else if (needed != idle_.begin()) {
    // The spares take turns, because firewalls forget silent connections.
    auto const next = std::ranges::min_element(idle_.begin(), needed, {}, &pooled_session::heard_at);
    ++running_;
    auto work = keep_if_room(std::move(*next));
    idle_.erase(next);
    spawn(std::move(work));
  }
}

// Without room, this one closes, and the next spare is asked at once. A server that cannot say is not asked again for a while.
asio::awaitable<void> postgres_pool::state::keep_if_room(pooled_session spare) {
  sql_job const job{.statement = postgres_room::question(), .done = {}, .arrived_at = now()};
  auto const answer = co_await run_in_time(spare, job);
  --running_;
  if (!answer || !answer->sqlstate.empty()) keeps_no_spares_until_ = now() + spare_idle_max;
  if (answer && room_.has_room(*spare.connection, *answer))
    put_back(std::move(spare));
  else
    review_spares();
}

void postgres_pool::state::wake_at(base::time_point at) {
  if (at >= wakes_at_) return;
  wakes_at_ = at;
  timer_.expires_at(to_steady(at));
  timer_.async_wait([self = shared_from_this()](error_code cancelled) {
    if (cancelled) return;
    self->wakes_at_ = base::time_point::max();
    self->advance();
  });
}

void postgres_pool::state::spawn(asio::awaitable<void> work) {
  asio::co_spawn(context_, std::move(work), [self = shared_from_this()](std::exception_ptr problem) {
    rethrow(std::move(problem));
    self->advance();
  });
}

postgres_pool::postgres_pool(asio::io_context& context, std::string const& url)
    : context_(context), state_(std::make_shared<state>(context, url)) {}

postgres_pool::~postgres_pool() {
  asio::post(context_, [closing = state_] { closing->close(); });
}

void postgres_pool::run(hosts::sql_statement statement, std::function<void(sql_result)> done) {
  state_->add({.statement = std::move(statement), .done = std::move(done), .arrived_at = now()});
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
