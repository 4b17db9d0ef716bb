// What others keep of an owner that they do not hear: the table of cnode/scope/outages.cpp, row by row.
#include "unit/scope_cluster.hpp"

#include <algorithm>

namespace scope_outages_test {

using namespace remora;
using namespace std::chrono_literals;
using test::lines;
using cluster = test::scope_cluster;

namespace {

scope::peer_dead companion_dies() { return {etf::atom("a@h")}; }
scope::vm_verdict vm_dies() { return {etf::atom("va@h"), true}; }
scope::vm_verdict vm_returns() { return {etf::atom("va@h"), false}; }

// The VM of "a" has a name, a fenced name and a member, and has just beaten.
cluster with_entries(scope::options const& options = {}) {
  cluster c({"a", "b"}, options, {.sweep_places_max = 1});
  c.claim("a", "cart", 1);
  c.fence("a", "lock", 2, 7);
  c.join("a", "room", 3);
  c.on("a", scope::vm_beat{});
  c.run();
  c.take("a");
  c.take("b");
  return c;
}

void stall_companion(cluster& c) { c.deaf = {{"a", "b"}, {"b", "a"}}; }

} // namespace

TEST_CASE("scope: a verdict takes members and fenced names at once, and other names after grace") {
  for (auto const grace : {100ms, 5'000ms}) {
    for (bool const is_host_lost : {false, true}) {
      auto c = with_entries({.grace = grace});
      if (is_host_lost) {
        stall_companion(c);
        c.on("b", companion_dies());
      }
      c.on("b", vm_dies());
      c.run();
      CHECK(c.take("b") == lines{"unreachable a@h", "no name lock: a2 gone", "no member of room: a3 gone"});
      c.pass(grace - 40ms);
      CHECK(c.holder("b", "cart") == "a1?");
      c.pass(400ms);
      CHECK(c.take("b") == lines{"no name cart: a1 gone", "reachable a@h"});
    }
  }
}

TEST_CASE("scope: a VM that returns within grace has its names, with their old stamps") {
  auto c = with_entries();
  c.pass(2500ms);
  c.on("b", vm_dies());
  c.pass(4s);
  c.take("b");
  auto const id = c.claim("b", "cart", 9);
  CHECK(c.take("b") == lines{fmt::format("{} taken by a1", id)});
  c.on("a", scope::vm_beat{});
  c.on("b", vm_returns());
  c.pass(1min);
  CHECK(c.take("b") == lines{"reachable a@h", "name lock: a2", "member of room: a3"});
  CHECK(c.take("a") == lines{});
  CHECK(c.holder("b", "cart") == "a1");
}

TEST_CASE("scope: a VM that answers keeps its names, whatever its companion does") {
  for (auto const grace : {0s, 5s}) {
    for (std::string const fault : {"stalls", "stalls and is dead", "exits", "exits and is dead"}) {
      CAPTURE(fault);
      auto c = with_entries({.grace = grace});
      c.lasting_vms = {"a"};
      stall_companion(c);
      if (fault.starts_with("exits")) c.end("a");
      if (fault.ends_with("dead")) c.on("b", companion_dies());
      c.pass(1min);
      CHECK(c.holder("b", "cart").starts_with("a1"));
      CHECK(c.members("b", "room") == (fault == "stalls" ? "a3" : ""));
    }
  }
}

TEST_CASE("scope: names that stay on the word of their VM go with that VM") {
  auto c = with_entries();
  c.lasting_vms = {"a"};
  c.end("a");
  c.on("b", companion_dies());
  c.pass(1min);
  SUBCASE("that is killed") {
    c.lasting_vms.clear();
    c.pass(1100ms);
  }
  SUBCASE("that hangs for all of grace") {
    c.on("b", vm_dies());
    c.pass(4s);
    CHECK(c.holder("b", "cart") == "a1?");
    c.pass(2s);
  }
  CHECK(c.holder("b", "cart") == "-");
  CHECK(c.at("b").figures().entries == 0);
}

TEST_CASE("scope: a VM that runs beside another companion does not keep the names of the last one") {
  auto c = with_entries();
  c.lasting_vms = {"a"};
  c.end("a");
  c.start("next");
  c.on("next", scope::vm_here{etf::atom("va@h"), 2});
  c.connect("next", "b");
  c.pass(6s);
  CHECK(c.holder("b", "cart") == "-");
}

TEST_CASE("scope: a VM that this node has never met has the grace period beside its connected companion") {
  auto c = with_entries();
  stall_companion(c);
  c.on("b", companion_dies());
  c.on("b", scope::vm_lacks_scope{etf::atom("va@h")});
  c.pass(4s);
  CHECK(c.holder("b", "cart") == "a1?");
  c.pass(2s);
  c.on("b", scope::vm_lacks_scope{etf::atom("va@h")});
  c.run();
  CHECK(c.holder("b", "cart") == "-");
}

TEST_CASE("scope: a companion that only stalled reports what has changed meanwhile") {
  auto c = with_entries();
  stall_companion(c);
  c.on("b", companion_dies());
  c.pass(10s);
  c.take("b");
  c.drop("a", "cart");
  c.deaf.clear();
  c.pass(20s);
  CHECK(c.holder("b", "cart") == "-");
  CHECK(c.members("b", "room") == "a3");
  CHECK(c.at("b").follows(etf::atom("a@h")) == c.at("a").log_here());
}

TEST_CASE("scope: new connections do not prolong the grace of a dead VM") {
  auto c = with_entries();
  c.on("b", vm_dies());
  for (int second = 0; second < 6; ++second) {
    c.cut("a", "b");
    c.connect("a", "b");
    c.pass(1s);
  }
  CHECK(c.holder("b", "cart") == "-");
}

TEST_CASE("scope: a node that starts during the grace of a dead VM cannot take its names") {
  for (bool const meets_owner : {false, true}) {
    auto c = with_entries();
    c.on("b", vm_dies());
    c.start("new");
    c.on("new", vm_dies());
    c.connect("new", "b");
    if (meets_owner) c.connect("new", "a");
    c.pass(2s);
    auto const early = c.claim("new", "cart", 9);
    c.pass(2s);
    CHECK(c.take("new") == lines{fmt::format("{} taken by a1", early)});
    c.pass(2s);
    c.claim("new", "cart", 9);
    c.pass(2s);
    CHECK(c.holder("new", "cart") == "new9");
  }
}

TEST_CASE("scope: a name that was confirmed just before its companion stalled is not free") {
  cluster c({"a", "b"});
  c.claim("a", "cart", 1);
  c.tick("a");
  c.deliver_all("a", "b");
  c.deliver_all("b", "a");
  REQUIRE(c.take("a") == lines{"name cart: a1", "1 ok"});
  stall_companion(c);
  c.on("b", companion_dies());
  c.pass(10s);
  c.claim("b", "cart", 2);
  CHECK(c.take("b").back() == "2 taken by a1");
  c.deaf.clear();
  c.pass(20s);
  CHECK(c.holder("b", "cart") == "a1");
}

} // namespace scope_outages_test
