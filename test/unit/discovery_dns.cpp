// resolv.conf, and the order and timing of DNS queries. test/discovery/resolver.py compares the results with glibc's.
#include "discovery/dns_search.hpp"
#include "discovery/resolv_conf.hpp"
#include "unit/discovery_paper.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <map>

namespace discovery_dns_test {

using namespace remora;
using namespace remora::discovery;
using namespace std::chrono_literals;
using test::lines;

namespace {

lines names_for(std::string_view name, std::string_view text, resolver_environment const& environment = {}) {
  lines out;
  for (auto const& one : search_names(name, read_resolv_conf(text, environment))) out.push_back(one.name);
  return out;
}

struct server_reply {
  std::optional<cause> failure{};
  bool has_records = true;
  base::duration delay = 1ms;
};
constexpr server_reply nxdomain{cause::no_such_name};
constexpr server_reply servfail{cause::server_failure};
constexpr server_reply nodata{.has_records = false};

// Runs a search against replies by "SERVER NAME KIND". Other queries get none. Returns each transmission and the result.
lines trace(std::string const& name, std::string_view conf,
            std::map<std::string, server_reply> const& replies,
            std::vector<record> const& kinds = {record::a}) {
  dns_search search(name, kinds, read_resolv_conf(conf, {}));
  std::multimap<base::time_point, std::pair<dns_search::query_id, server_reply>> in_flight;
  std::map<dns_search::query_id, std::string> queries;
  lines out;
  base::time_point now{};
  auto const note = [&](std::string const& text) {
    out.push_back(fmt::format("{} {}", now.time_since_epoch() / 1ms, text));
  };
  for (int steps = 0; steps < 1'000; ++steps) {
    for (auto const& s : search.advance(now)) {
      auto const& key = queries[s.id] = fmt::format("{} {} {}", s.server, s.name, name_of(s.kind));
      note(key);
      if (auto const r = replies.find(key); r != replies.end())
        in_flight.emplace(now + r->second.delay, std::pair(s.id, r->second));
    }
    if (auto const& result = search.result()) {
      for (auto const id : result->found_by) note("found by " + queries[id]);
      if (result->found_by.empty())
        note(result->failure ? std::string(name_of(*result->failure)) : "no records");
      break;
    }
    now = search.next_deadline().value_or(base::time_point::max());
    if (in_flight.empty() || in_flight.begin()->first > now) continue;
    now = in_flight.begin()->first;
    auto const [id, reply] = in_flight.extract(in_flight.begin()).mapped();
    if (reply.failure)
      search.failed(id, *reply.failure, now);
    else
      search.replied(id, reply.has_records, now);
  }
  return out;
}

} // namespace

TEST_CASE("resolv.conf: defaults, limits, and lines that mean nothing") {
  auto const empty = read_resolv_conf("", {});
  CHECK(empty.servers == lines{"127.0.0.1"});
  CHECK(empty.timeout == 5s);
  CHECK(empty.attempts == 2);
  auto const odd =
      read_resolv_conf("# nameserver 10.0.0.9\nnameserver\nnameserver dns\nnameserver\t10.0.0.1 ; ours\r\n"
                       "nameserver fe80::1%eth0\noptions timeout:99 attempts:0 ndots:99999999999 new",
                       {});
  CHECK(odd.servers == lines{"10.0.0.1", "fe80::1%eth0"});
  CHECK(odd.timeout == 30s);
  CHECK(odd.attempts == 1);
  CHECK(odd.ndots == 15);
  CHECK(read_resolv_conf("options timeout:2", {.res_options = "timeout:3"}).timeout == 3s);
}

TEST_CASE("resolv.conf: the names of a search") {
  CHECK(names_for("db", "search .") == lines{"db"});
  CHECK(names_for("db.x", "search .") == lines{"db.x"});
  CHECK(names_for("db", "search a. . b") == lines{"db.a", "db", "db.b"});
  CHECK(names_for("db.x", "search a") == lines{"db.x", "db.x.a"});
  CHECK(names_for("db.x", "search a\noptions ndots:2") == lines{"db.x.a", "db.x"});
  CHECK(names_for("db.", "search a") == lines{"db"});
  CHECK(names_for("db", "search a\ndomain b c\noptions no-tld-query") == lines{"db.b"});
  CHECK(names_for("db", "", {.hostname = "box.a"}) == lines{"db.a", "db"});
  CHECK(names_for("db", "search a", {.localdomain = "", .hostname = "box.a"}) == lines{"db"});
  CHECK(expand_host_alias("DB db.a\n", "db") == "db.a.");
}

TEST_CASE("dns search: a server has timeout times attempts, and an early retransmission") {
  CHECK(trace("db", "nameserver ::1", {}) ==
        lines{"0 ::1 db a", "800 ::1 db a", "5000 ::1 db a", "10000 timeout"});
  CHECK(trace("db", "nameserver ::1\noptions timeout:1 attempts:3", {}) ==
        lines{"0 ::1 db a", "1000 ::1 db a", "2000 ::1 db a", "3000 timeout"});
  CHECK(trace("db", "nameserver ::1\noptions timeout:30 attempts:1", {{"::1 db a", {.delay = 29s}}}) ==
        lines{"0 ::1 db a", "29000 found by ::1 db a"});
}

TEST_CASE("dns search: SERVFAIL leads to the next domain, and other failures to the name as given") {
  constexpr std::string_view conf = "nameserver ::1\nsearch a b";
  CHECK(trace("db", conf, {{"::1 db.a a", servfail}, {"::1 db.b a", {}}}) ==
        lines{"0 ::1 db.a a", "1 ::1 db.a a", "2 ::1 db.b a", "3 found by ::1 db.b a"});
  CHECK(trace("db", conf, {{"::1 db.a a", {cause::refused}}, {"::1 db a", nxdomain}, {"::1 db.b a", {}}}) ==
        lines{"0 ::1 db.a a", "1 ::1 db.a a", "2 ::1 db a", "3 ::1 db.b a", "4 found by ::1 db.b a"});
  CHECK(trace("db", conf, {}).back() == "20000 timeout");
  CHECK(
      trace("db", conf, {{"::1 db.a a", servfail}, {"::1 db.b a", nodata}, {"::1 db a", nxdomain}}).back() ==
      "4 no records");
}

TEST_CASE("dns search: a silent server delays a search once, and a slow one can still contradict the next") {
  constexpr std::string_view conf = "nameserver ::1\nnameserver ::2\nsearch a\noptions attempts:1";
  CHECK(trace("db", conf, {{"::2 db.a a", nxdomain}, {"::2 db a", {}}}) ==
        lines{"0 ::1 db.a a", "800 ::2 db.a a", "801 ::1 db a", "801 ::2 db a", "802 found by ::2 db a"});
  CHECK(trace("db.", conf, {{"::1 db a", {.delay = 3s}}, {"::2 db a", nxdomain}}).back() ==
        "3000 found by ::1 db a");
  CHECK(trace("db.", conf, {{"::2 db a", nxdomain}}).back() == "5000 no_such_name");
  CHECK(trace("db.", conf, {{"::2 db a", nodata}}).back() == "801 no records");
  CHECK(trace("db.", conf, {{"::1 db a", nxdomain}}) == lines{"0 ::1 db a", "1 no_such_name"});
}

TEST_CASE("dns search: addresses of IPv4 do not wait long for those of IPv6") {
  constexpr std::string_view conf = "nameserver ::1\noptions attempts:1";
  std::vector const both{record::a, record::aaaa};
  CHECK(trace("db", conf, {{"::1 db a", {}}}, both).back() == "801 found by ::1 db a");
  CHECK(trace("db", conf, {{"::1 db a", {.delay = 3s}}, {"::1 db aaaa", {}}}, both) ==
        lines{"0 ::1 db a", "0 ::1 db aaaa", "3000 found by ::1 db a", "3000 found by ::1 db aaaa"});
  for (auto const& none : {nodata, nxdomain, servfail})
    CHECK(trace("db", conf, {{"::1 db a", none}, {"::1 db aaaa", {.delay = 3s}}}, both).back() ==
          "3000 found by ::1 db aaaa");
}

TEST_CASE("discovery: a dns source with addresses of one family has answered, even if the other fails") {
  auto o = test::custom_only();
  o.sources = {dns_name{"n", "db"}};
  test::discovery_paper p(o);
  p.start();
  p.answer(1, addresses{{"10.0.0.1"}});
  p.answer(2, failed{cause::server_failure, "SERVFAIL"});
  CHECK(p.c.status().sources.front().answered);
}

} // namespace discovery_dns_test
