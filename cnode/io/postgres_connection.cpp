#include "io/postgres_connection.hpp"

#include "io/postgres_url.hpp"
#include "os/libpq.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>

#include <fmt/format.h>
#include <openssl/ssl.h>

#include <algorithm>
#include <memory>
#include <poll.h>
#include <string_view>
#include <sys/ioctl.h>
#include <utility>
#include <vector>

namespace remora::io {

namespace {

constexpr std::string_view read_only_transaction = "25006";

// libpq closes and replaces its socket as it likes, so Asio knows it only for one wait.
struct borrowed_socket {
  borrowed_socket(asio::any_io_executor const& executor, int number) : descriptor(executor, number) {}
  ~borrowed_socket() { descriptor.release(); }
  asio::posix::stream_descriptor descriptor;
};

} // namespace

// A step of the login may still run when the connection is destroyed.
struct postgres_connection::shared_handle {
  shared_handle() = default;
  shared_handle(shared_handle const&) = delete;
  shared_handle& operator=(shared_handle const&) = delete;
  ~shared_handle() { finish(); }

  void finish() { os::libpq().PQfinish(std::exchange(handle, nullptr)); }
  std::string key() const { return fmt::to_string(fmt::ptr(this)); }

  pg_conn* handle = nullptr;
  PostgresPollingStatusType step = PGRES_POLLING_WRITING;
};

postgres_connection::postgres_connection(asio::io_context& context)
    : worker_(asio::use_service<postgres_worker>(context)), shared_(std::make_shared<shared_handle>()) {}

postgres_connection::~postgres_connection() {
  worker_.post(shared_->key(), [shared = shared_] { shared->finish(); });
}

asio::awaitable<hosts::sql_result> postgres_connection::log_in(std::string connection_string) {
  auto const& pq = os::libpq();
  auto starting = worker_.run(shared_->key(), [shared = shared_, text = std::move(connection_string)] {
    shared->handle = os::libpq().PQconnectStart(text.c_str());
  });
  co_await std::move(starting);
  handle_ = shared_->handle;
  if (pq.PQstatus(handle_) == CONNECTION_BAD) co_return failure();
  auto const ignore_notice = [](void*, char const*) {};
  pq.PQsetNoticeProcessor(handle_, ignore_notice, nullptr);
  for (auto step = shared_->step; step != PGRES_POLLING_OK; step = shared_->step) {
    if (step == PGRES_POLLING_FAILED) co_return failure();
    co_await wait_until_ready(step == PGRES_POLLING_READING, step != PGRES_POLLING_READING);
    auto polling = worker_.run(
        shared_->key(), [shared = shared_] { shared->step = os::libpq().PQconnectPoll(shared->handle); });
    co_await std::move(polling);
  }
  if (pq.PQsetnonblocking(handle_, 1) != 0) co_return failure();
  co_return hosts::sql_result();
}

asio::awaitable<hosts::sql_result> postgres_connection::run(hosts::sql_statement const& statement) {
  auto const& pq = os::libpq();
  hosts::sql_result out;
  auto const has_zero_byte = [](std::string const& text) { return text.find('\0') != std::string::npos; };
  if (has_zero_byte(statement.sql) || std::ranges::any_of(statement.parameters, has_zero_byte)) {
    out.error = "a statement and its parameters must not contain a zero byte";
    co_return out;
  }
  was_ready_ = false;
  unacknowledged_ = 0;
  if (!send(statement)) co_return failure();
  while (true) {
    int const unsent = pq.PQflush(handle_);
    if (unsent < 0) break;
    if (unsent > 0 || pq.PQisBusy(handle_) != 0) {
      co_await wait_until_ready(true, unsent > 0);
      was_ready_ = true;
      if (pq.PQconsumeInput(handle_) == 0) break;
      continue;
    }
    std::unique_ptr<PGresult, void (*)(PGresult*)> const part(pq.PQgetResult(handle_), pq.PQclear);
    if (!part) co_return out;
    add(part.get(), out);
    if (auto const status = pq.PQresultStatus(part.get());
        status == PGRES_COPY_IN || status == PGRES_COPY_OUT)
      break; // libpq would repeat this result for ever.
  }
  // A server that ends the session says why first.
  if (out.error.empty()) out = failure();
  co_return out;
}

bool postgres_connection::is_reusable() const {
  pollfd input{.fd = os::libpq().PQsocket(handle_), .events = POLLIN, .revents = 0};
  return !is_read_only_ && os::libpq().PQtransactionStatus(handle_) == PQTRANS_IDLE &&
         ::poll(&input, 1, 0) == 0;
}

// The kernel can hold megabytes, so a socket may be sending for long without becoming writable. Only Linux tells.
bool postgres_connection::has_moved() {
  int const before = std::exchange(unacknowledged_, 0);
  ::ioctl(os::libpq().PQsocket(handle_), TIOCOUTQ, &unacknowledged_);
  return std::exchange(was_ready_, false) || unacknowledged_ < before;
}

std::string postgres_connection::announced_backend() const {
  return std::to_string(os::libpq().PQbackendPID(handle_));
}

asio::awaitable<void> postgres_connection::wait_until_ready(bool reads, bool writes) {
  using descriptor_base = asio::posix::descriptor_base;
  if (reads && has_decrypted_input()) co_return;
  auto const executor = co_await asio::this_coro::executor;
  auto const socket = std::make_shared<borrowed_socket>(executor, os::libpq().PQsocket(handle_));
  // Whichever comes first ends the wait.
  if (reads && writes)
    socket->descriptor.async_wait(descriptor_base::wait_write, [weak = std::weak_ptr(socket)](error_code) {
      if (auto const waiting = weak.lock()) waiting->descriptor.cancel();
    });
  auto const wanted = reads ? descriptor_base::wait_read : descriptor_base::wait_write;
  co_await socket->descriptor.async_wait(wanted, as_result);
}

bool postgres_connection::send(hosts::sql_statement const& statement) {
  if (statement.parameters.empty()) return os::libpq().PQsendQuery(handle_, statement.sql.c_str()) != 0;
  std::vector<char const*> values;
  values.reserve(statement.parameters.size());
  for (auto const& one : statement.parameters) values.push_back(one.c_str());
  return os::libpq().PQsendQueryParams(handle_, statement.sql.c_str(), static_cast<int>(values.size()),
                                       nullptr, values.data(), nullptr, nullptr, 0) != 0;
}

// libpq may take only a part of a TLS record, and the socket does not show the rest.
bool postgres_connection::has_decrypted_input() const {
  auto const* const session = static_cast<SSL const*>(os::libpq().PQsslStruct(handle_, "OpenSSL"));
  return session != nullptr && SSL_pending(session) > 0;
}

void postgres_connection::add(pg_result const* part, hosts::sql_result& to) {
  auto const& pq = os::libpq();
  auto const status = pq.PQresultStatus(part);
  if (!to.error.empty() || status == PGRES_COMMAND_OK) return;
  if (status == PGRES_TUPLES_OK) {
    for (int row = 0; row < pq.PQntuples(part); ++row) {
      if (pq.PQnfields(part) != 1 || pq.PQgetisnull(part, row, 0) != 0) {
        to = {.error = "the statement must return one column that is not NULL"};
        return;
      }
      to.rows.emplace_back(pq.PQgetvalue(part, row, 0));
    }
  } else if (char const* const code = pq.PQresultErrorField(part, PG_DIAG_SQLSTATE)) {
    is_read_only_ = code == read_only_transaction;
    // The other fields may quote the parameters.
    auto const message = libpq_message(pq.PQresultErrorField(part, PG_DIAG_MESSAGE_PRIMARY));
    to = {.error = fmt::format("{} (SQLSTATE {})", message, code), .sqlstate = code};
  } else {
    to = {.error = libpq_message(pq.PQresultErrorMessage(part))};
  }
}

hosts::sql_result postgres_connection::failure() const {
  return {.error = libpq_message(os::libpq().PQerrorMessage(handle_))};
}

} // namespace remora::io
