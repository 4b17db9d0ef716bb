// The thread that writes held bytes, on a real socket.
#include "io/standby_writer.hpp"

#include <doctest/doctest.h>

#include <boost/asio/read.hpp>

#include <string>

namespace io_standby_writer_test {

using namespace remora;
namespace asio = boost::asio;
using frames = node::standby::frames;

TEST_CASE("standby writer: writes by itself, and reports what a full socket has not taken") {
  asio::io_context context;
  asio::ip::tcp::acceptor listener(context, {asio::ip::make_address("127.0.0.1"), 0});
  asio::ip::tcp::socket theirs(context);
  theirs.connect(listener.local_endpoint());
  io::stream ours(listener.accept());
  ours.socket().non_blocking(true);
  ours.socket().set_option(asio::socket_base::send_buffer_size(4096));
  io::standby_writer writer([&](std::uint64_t connection) { return connection == 1 ? &ours : nullptr; });
  auto const read = [&](std::size_t count) {
    std::string bytes(count, '\0');
    asio::read(theirs, asio::buffer(bytes));
    return bytes;
  };

  CHECK_FALSE(writer.begin(2));
  REQUIRE(writer.begin(1));
  writer.add(base::as_bytes("first"), frames::one_withdrawable);
  CHECK(read(5) == "first");
  std::string const large(16U << 20U, 'x');
  writer.add(base::as_bytes(large), frames::one_withdrawable);
  CHECK(read(1) == "x");

  auto const held = writer.take_back();
  CHECK(held.withdrawable == 0);
  CHECK(held.committed == 5 + large.size());
  REQUIRE(held.written < held.committed);
  ours.end_writing();
  std::string rest;
  io::error_code end;
  asio::read(theirs, asio::dynamic_buffer(rest), end);
  CHECK(6 + rest.size() == held.written);
}

} // namespace io_standby_writer_test
