// This takes the place of io/postgres*.cpp where the build finds no headers of libpq.
#include "io/postgres.hpp"

#include <boost/asio/post.hpp>

#include <utility>

namespace remora::io {

std::optional<std::string> find_wrong_postgres_url(std::string const&, bool) {
  return "remora was built without libpq; install its headers (Debian: libpq-dev), and make a clean build";
}

postgres_pool::postgres_pool(asio::io_context& context, std::string const&) : context_(context) {}

postgres_pool::~postgres_pool() = default;

void postgres_pool::run(hosts::sql_statement, std::function<void(hosts::sql_result)> done) {
  asio::post(context_, [done = std::move(done)] { done({.error = *find_wrong_postgres_url({})}); });
}

} // namespace remora::io
