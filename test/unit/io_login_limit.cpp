// Which attempts of a pool's logins make room for others.
#include "io/login_limit.hpp"

#include <doctest/doctest.h>

#include <chrono>
#include <map>
#include <string>
#include <vector>

namespace io_login_limit_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

// Its attempts never get an answer. They are numbered from 0.
struct silent_servers {
  bool begin(std::string const& address, base::duration at, base::duration timeout) {
    auto const number = count;
    auto const end = [this, number] {
      ended.push_back(number);
      open.erase(number);
    };
    auto const began_at = base::time_point(at);
    auto const place =
        limit.admit({.address = address, .began_at = began_at, .wanted_by = began_at + timeout, .end = end});
    if (place) open[count++] = place;
    REQUIRE(open.size() <= io::login_limit::attempts_max);
    return place != nullptr;
  }

  io::login_limit limit;
  int count = 0;
  std::map<int, io::login_limit::place> open;
  std::vector<int> ended;
};

} // namespace

TEST_CASE(
    "login limit: under any number of hasty statements, an address gets fresh attempts and lasting ones") {
  silent_servers s;
  base::duration last_begun{};
  for (base::duration at{}; at < 12s; at += 1ms) {
    if (s.begin("a", at, 50ms)) last_begun = at;
    REQUIRE(at - last_begun <= 1s);
  }
  s.limit.end_overdue_repeats(base::time_point(13s));
  CHECK(s.open.size() == 3);
  CHECK(s.open.contains(0));
}

TEST_CASE("login limit: a repeat that a statement waits for makes room only for another address") {
  silent_servers s;
  while (s.begin("a", 0s, 5s)) {
  }
  s.limit.end_overdue_repeats(base::time_point(2s));
  CHECK_FALSE(s.begin("a", 2s, 5s));
  CHECK(s.begin("b", 2s, 5s));
  CHECK_FALSE(s.begin("b", 2s, 5s));
  CHECK(s.ended == std::vector{1});
}

TEST_CASE("login limit: further addresses wait for a slow login, and never end the oldest") {
  silent_servers s;
  while (s.begin(std::to_string(s.count), 0s, 50ms)) {
  }
  CHECK_FALSE(s.begin("next", 3'999ms, 50ms));
  while (s.begin(std::to_string(s.count), 4s, 50ms)) {
  }
  CHECK(s.ended == std::vector{1, 2, 3, 4, 5, 6, 7, 8, 9});
}

TEST_CASE("login limit: an attempt that is over frees its place") {
  silent_servers s;
  while (s.begin("a", 0s, 5s)) {
  }
  s.open.erase(0);
  CHECK(s.begin("a", 0s, 5s));
  CHECK(s.ended.empty());
}

} // namespace io_login_limit_test
