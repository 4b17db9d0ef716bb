// The HTTP server's limits, each reached: connections, bytes of headers, time. And which addresses and tokens it takes.
#include "io/web.hpp"
#include "unit/loop.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <functional>
#include <optional>
#include <string>
#include <unistd.h>
#include <vector>

namespace io_web_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

constexpr std::size_t large = 4U << 20U; // more than a socket holds

struct server {
  explicit server(io::web_limits limits)
      : web(
            context,
            [this](face::request const& r) {
              asked.emplace_back(r.target);
              if (r.target == "/user") is_own_user = r.is_own_user();
              return face::answer{.body = asked.back() == "/large" ? std::string(large, 'x') : asked.back()};
            },
            limits) {
    io::tcp::acceptor probe(context, {io::asio::ip::address_v4::loopback(), 0});
    at = probe.local_endpoint();
    probe.close();
    REQUIRE_FALSE(web.open(at));
  }
  io::tcp::socket connect() {
    io::tcp::socket out(context);
    out.connect(at);
    out.non_blocking(true);
    run(20ms);
    return out;
  }
  void run(std::chrono::milliseconds time) {
    context.restart();
    context.run_for(time);
    while (context.poll() > 0) { // on a busy machine the time may pass without a step
    }
  }
  // What has come; `closed` when it is over.
  std::string ask(io::tcp::socket& s, std::string const& text) {
    io::error_code ec;
    s.write_some(io::asio::buffer(text), ec);
    run(30ms);
    std::string got(4'096, ' ');
    auto const count = s.read_some(io::asio::buffer(got), ec);
    if (ec == io::asio::error::would_block) return "nothing";
    return count == 0 ? "closed" : got.substr(0, count);
  }
  std::vector<std::string> asked;
  std::optional<bool> is_own_user;
  io::asio::io_context context;
  io::web web;
  io::tcp::endpoint at;
};

std::string read_at(std::string const& text) {
  auto const found = io::read_web_address(text);
  return found ? fmt::format("{} {}", found->address().to_string(), found->port()) : "none";
}

} // namespace

TEST_CASE("web: requests are answered, and a connection goes on") {
  server s({});
  auto c = s.connect();
  for (int i = 0; i < 2; ++i) {
    auto const said = s.ask(c, "GET /here HTTP/1.1\r\nHost: x\r\n\r\n");
    CHECK(said.starts_with("HTTP/1.1 200 OK\r\n"));
    CHECK(said.find("Content-Security-Policy: default-src 'none'") != std::string::npos);
    CHECK(said.ends_with("\r\n\r\n/here"));
  }
  CHECK(s.ask(c, "HEAD /here HTTP/1.1\r\nHost: x\r\n\r\n").ends_with("Content-Length: 5\r\n\r\n"));
}

// The server runs only after the client has acted. Linux reports a closed socket as root's.
TEST_CASE("web: a client's user counts only while the client can read the answer") {
  namespace ip = io::asio::ip;
  auto const is_own = [](ip::address const& to, void (*then)(io::tcp::socket&)) {
    server s({});
    io::tcp::socket client(s.context);
    client.connect({to, s.at.port()});
    client.write_some(io::asio::buffer(std::string_view("GET /user HTTP/1.1\r\n\r\n")));
    then(client);
    REQUIRE(test::run_until(s.context, [&] { return s.is_own_user.has_value(); }));
    return s.is_own_user == true;
  };
  auto const loopback = ip::address_v4::loopback();
  CHECK(is_own(loopback, [](io::tcp::socket&) {}));
  CHECK(is_own(ip::make_address_v6(ip::v4_mapped, loopback), [](io::tcp::socket&) {}));
  CHECK(is_own(loopback, [](io::tcp::socket& c) { c.shutdown(io::tcp::socket::shutdown_send); }));
  CHECK_FALSE(is_own(loopback, [](io::tcp::socket& c) { c.close(); }));
}

TEST_CASE("web: what comes with a body is answered, and its body is not read") {
  server s({});
  for (auto const* const body :
       {"Content-Length: 3\r\n\r\nabc", "Transfer-Encoding: chunked\r\n\r\n0\r\nA: "}) {
    auto c = s.connect();
    auto const said = s.ask(c, std::string("POST /here HTTP/1.1\r\n") + body);
    CHECK(said.find("\r\nConnection: close\r\n") != std::string::npos);
    CHECK(said.ends_with("/here"));
    CHECK(s.ask(c, std::string(70'000, 'x') + "\r\n\r\n") == "closed");
  }
}

TEST_CASE("web: an answer arrives whole, whatever of its request was not read") {
  server s({});
  auto c = s.connect();
  auto const asked = "POST /large HTTP/1.1\r\nContent-Length: 100000\r\n\r\n" + std::string(100'000, 'x');
  REQUIRE(c.write_some(io::asio::buffer(asked)) > 50'000);
  std::size_t got = 0;
  std::string room(large, ' ');
  io::error_code ec;
  CHECK(test::run_until(s.context, [&] {
    got += c.read_some(io::asio::buffer(room), ec);
    return ec && ec != io::asio::error::would_block;
  }));
  CHECK(ec == io::asio::error::eof);
  CHECK(got > large);
}

TEST_CASE("web: each limit ends whoever reaches it") {
  server s({.connections_max = 2, .header_bytes_max = 200, .request_time = 500ms, .idle_time = 1s});
  auto first = s.connect();
  auto second = s.connect();
  CHECK(s.web.connections() == 2);
  auto third = s.connect();
  CHECK(s.web.connections() == 2);
  CHECK(s.ask(first, "") == "closed");
  CHECK(s.ask(third, "GET / HTTP/1.1\r\nX: " + std::string(300, 'x') + "\r\n\r\n")
            .starts_with("HTTP/1.1 431 "));
  CHECK(s.ask(second, "GET /slow").starts_with("nothing"));
  s.run(700ms);
  CHECK(s.ask(second, "") == "closed");
  CHECK(s.web.connections() == 0);
}

TEST_CASE("web: who asks for hundreds of things at once keeps nobody waiting") {
  server s({});
  auto many = s.connect();
  auto one = s.connect();
  std::string text;
  for (int i = 0; i < 300; ++i) text += "GET /many HTTP/1.1\r\n\r\n";
  REQUIRE(many.write_some(io::asio::buffer(text)) == text.size());
  REQUIRE(s.ask(one, "GET /one HTTP/1.1\r\n\r\n").ends_with("/one"));
  REQUIRE(test::run_until(s.context, [&] { return s.asked.size() == 301; }));
  CHECK(std::find(s.asked.begin(), s.asked.end(), "/one") - s.asked.begin() < 10);
}

TEST_CASE("web: addresses and tokens") {
  CHECK(read_at("9100") == "127.0.0.1 9100");
  CHECK(read_at("0.0.0.0:9100") == "0.0.0.0 9100");
  CHECK(read_at("[::1]:80") == "::1 80");
  for (auto const* const wrong : {"", "0", "70000", "localhost:9100", "127.0.0.1:", ":", "9100x", "1.2.3.4"})
    CHECK_MESSAGE(read_at(wrong) == "none", wrong);
  auto const path = std::filesystem::temp_directory_path() / fmt::format("remora-token-{}", ::getpid());
  auto const read = [&](std::string const& text) {
    std::filesystem::remove(path);
    std::ofstream(path) << text;
    std::filesystem::permissions(path, std::filesystem::perms::owner_read);
    auto const found = io::read_access_token(path.string());
    return found ? *found : "none";
  };
  CHECK(read("0123456789abcdef\n") == "0123456789abcdef");
  CHECK(read("0123456789abcde\n") == "none");
  CHECK(read("0123456789 abcdef") == "none");
  CHECK(read(std::string(513, 'x')) == "none");
  std::filesystem::permissions(path, std::filesystem::perms::all);
  CHECK_FALSE(io::read_access_token(path.string()));
  std::filesystem::remove(path);
}

} // namespace io_web_test
