#include "cli/postgres_port.hpp"

#include "cli/exit_code.hpp"
#include "cli/log.hpp"
#include "cli/output.hpp"
#include "etf/builder.hpp"
#include "etf/reader.hpp"
#include "etf/tags.hpp"
#include "hosts/postgres_lease.hpp"
#include "io/postgres.hpp"
#include "io/process.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/read.hpp>
#include <boost/endian/buffers.hpp>

#include <csignal>
#include <map>
#include <stdexcept>
#include <string>
#include <unistd.h>

namespace remora::cli {

namespace {

using packet_length = boost::endian::big_uint32_buf_t;

constexpr std::size_t port_pools_max = 64;

template <class T>
T required(std::optional<T> part) {
  if (!part) throw std::runtime_error("a request of the package is malformed");
  return std::move(*part);
}

std::string required_text(etf::view v) { return std::string(base::as_text(required(v.binary()))); }

template <class Answer>
void answer_port(std::string const& tag, Answer const& answer) {
  auto const term = etf::make(etf::tup(tag, answer));
  packet_length const length(static_cast<std::uint32_t>(term.size() + 1));
  std::string packet(length.data(), length.data() + sizeof length);
  packet += static_cast<char>(etf::tag::version);
  packet += base::as_text(term->bytes());
  write_output(packet);
}

hosts::sql_statement read_statement(etf::view v) {
  auto const [sql, parameters, timeout] = required(v.tuple<3>());
  hosts::sql_statement out{.sql = required_text(sql),
                           .timeout = std::chrono::milliseconds(required(timeout.integer())),
                           .times_only_silence = true};
  auto list = required(parameters.list());
  while (auto const one = list.next()) out.parameters.push_back(required_text(*one));
  return out;
}

class postgres_port {
public:
  explicit postgres_port(io::asio::io_context& context) : context_(context), input_(context, STDIN_FILENO) {}

  void read_next() {
    read(io::asio::buffer(length_.data(), sizeof length_), [this] {
      if (length_.value() > etf::term_limits{}.bytes_max)
        throw std::runtime_error("a statement is too large");
      packet_.resize(length_.value());
      read(io::asio::buffer(packet_), [this] {
        serve(*required(etf::from_external(base::as_bytes(packet_))));
        read_next();
      });
    });
  }

private:
  void read(io::asio::mutable_buffer into, std::function<void()> then) {
    io::asio::async_read(input_, into, [this, then = std::move(then)](io::error_code ec, std::size_t) {
      if (ec) return context_.stop();
      then();
    });
  }

  void serve(etf::view request) {
    auto const parts = required(request.tuple<3>());
    auto const tag = required_text(parts[0]);
    auto const url = required_text(parts[1]);
    if (parts[2].is_atom("ping")) return answer_port(tag, etf::am("ok"));
    if (parts[2].is_atom("check")) {
      auto const wrong = io::find_wrong_postgres_url(url);
      return wrong ? answer_port(tag, etf::tup(etf::am("error"), *wrong)) : answer_port(tag, etf::am("ok"));
    }
    if (pools_.size() >= port_pools_max && !pools_.contains(url)) pools_.erase(pools_.begin());
    auto& pool = pools_.try_emplace(url, context_, url).first->second;
    pool.run(read_statement(parts[2]), [tag](hosts::sql_result const& result) {
      answer_port(tag, hosts::postgres_lease::to_term(result));
    });
  }

  io::asio::io_context& context_;
  io::asio::posix::stream_descriptor input_;
  packet_length length_{};
  std::string packet_;
  std::map<std::string, io::postgres_pool> pools_; // Each URL has one.
};

} // namespace

int serve_postgres_port() try {
  io::keep_memory_private();
  // A service manager signals all processes at once, and the VM still commits while it stops.
  for (int const number : {SIGTERM, SIGINT, SIGHUP}) (void)std::signal(number, SIG_IGN);
  io::asio::io_context context;
  postgres_port port(context);
  port.read_next();
  context.run();
  return exit_ok;
} catch (std::exception const& e) {
  complain(e.what());
  return exit_failed;
}

} // namespace remora::cli
