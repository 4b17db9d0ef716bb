// When a companion may say that it has the whole scope, and what it tells its VM about entries that go.
#include "scope_cluster.hpp"

namespace scope_whole_test {

using namespace remora;
using namespace std::chrono_literals;
using test::scope_cluster;

TEST_CASE("scope: a newcomer is not whole before it has met every owner that its peers know") {
  scope_cluster c({"a", "b", "empty"});
  c.join("b", "room", 1);
  c.run();
  c.start("new");
  c.connect("new", "a");
  CHECK_FALSE(c.at("new").is_whole());
  c.run();
  CHECK_FALSE(c.at("new").is_whole());
  c.connect("new", "b");
  CHECK_FALSE(c.at("new").is_whole());
  c.run();
  CHECK(c.at("new").is_whole());
  CHECK(c.members("new", "room") == "b1");
}

TEST_CASE("scope: an owner that was declared dead is named for as long as it is connected") {
  scope_cluster c({"a", "hung"});
  c.join("hung", "room", 1);
  c.run();
  c.deaf.insert({"a", "hung"});
  c.on("a", scope::peer_dead{etf::atom("hung@h")});
  c.start("new");
  c.connect("new", "a");
  c.run();
  REQUIRE(c.members("a", "room").empty());
  CHECK_FALSE(c.at("new").is_whole());
  c.end("hung");
  c.on("new", scope::recheck{});
  c.run();
  CHECK(c.at("new").is_whole());
}

TEST_CASE("scope: a newcomer becomes whole by itself when its peer has lost an owner that it never met") {
  scope_cluster c({"a", "dead"});
  c.join("dead", "room", 1);
  c.join("a", "room", 1);
  c.run();
  c.start("new");
  c.connect("new", "a");
  c.run();
  c.take("new");
  c.pass(60s);
  CHECK_FALSE(c.at("new").is_whole());
  c.end("dead");
  c.pass(3s);
  CHECK(c.at("new").is_whole());
  CHECK(c.take("new").empty());
}

TEST_CASE("scope: a recheck notices a connection that has stalled, and causes no event") {
  scope_cluster c({"a", "b"});
  c.join("b", "room", 1);
  c.run();
  c.take("a");
  c.deaf.insert({"b", "a"});
  c.join("b", "room", 2);
  c.pass(2s);
  REQUIRE(c.at("a").is_whole());
  c.on("a", scope::recheck{});
  c.pass(2s);
  CHECK_FALSE(c.at("a").is_whole());
  c.deaf.clear();
  c.run();
  CHECK(c.at("a").is_whole());
  CHECK(c.take("a") == test::lines{"member of room: b2"});
}

TEST_CASE("scope: a node without the scope does not keep a copy from being whole") {
  scope_cluster c({"a"});
  c.on("a", scope::peer_up{etf::atom("plain@h")});
  CHECK_FALSE(c.at("a").is_whole());
  c.on("a", scope::peer_absent{etf::atom("plain@h")});
  CHECK(c.at("a").is_whole());
}

TEST_CASE("scope: a list of owners that is malformed or beyond peers_max is refused") {
  for (auto const* const nodes : {"[1]", "[x, y, z]"}) {
    scope_cluster c({"a", "b"}, {}, {.peers_max = 2});
    auto const message =
        scope_cluster::term(fmt::format("{{remora_scope_advice, s, {{owners, {}}}}}", nodes));
    c.on("a", scope::received{etf::atom("b@h"), message});
    CHECK(c.at("a").out_of_sync(c.now) == std::vector{etf::atom("b@h")});
  }
}

} // namespace scope_whole_test
