// Extended leases (raft/extension.cpp), and named elections at their stated limits.
#include "unit/raft_cluster.hpp"

#include <doctest/doctest.h>

namespace raft_extension_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

constexpr auto shard_name = "$remora/shard/1/0/k";

struct three_voters : test::raft_cluster {
  std::string first;
  std::string second;
  std::string third;

  explicit three_voters(raft::options const& given = {}) {
    o = given;
    form({"a", "b", "c"});
    pass(3s);
    first = leader();
    second = others(first).at(0);
    third = others(first).at(1);
  }
  void hold(std::string const& node, std::string const& name = shard_name) {
    on(node, raft::campaign{1, name});
    pass(1s);
  }
  base::duration left(std::string const& node) { return at(node).core->name_lease_left(1, now); }
};

} // namespace

TEST_CASE("extended leases: they need shards and the default name_lease") {
  three_voters c;
  c.hold(c.second, "billing");
  CHECK(c.left(c.second) <= 2s);
  c.hold(c.third);
  CHECK(c.left(c.second) > 6s);
  c.on(c.third, raft::withdraw{1});
  c.pass(10s);
  CHECK(c.left(c.second) <= 2s);
  CHECK(c.at(c.second).disk.value_or(raft::durable{}).promise == 300ms);

  raft::options given;
  for (auto const& setting : raft::settings_of(given))
    if (setting.key == "name_lease") base::assign(setting, std::int64_t{2}, base::time_unit::seconds);
  three_voters set(given);
  set.hold(set.second);
  CHECK(set.left(set.second) > 1s);
  CHECK(set.left(set.second) <= 2s);
}

TEST_CASE("named elections: only a node that is alone keeps its names through its own pause") {
  for (bool const has_observer : {false, true}) {
    test::raft_cluster c;
    c.form({"a"});
    if (has_observer) {
      c.add("b", false);
      c.start("b");
    }
    c.on("a", raft::campaign{1, "billing"});
    c.pass(2s);
    auto const& core = *c.at("a").core;
    auto const token = core.leader_of("billing").value_or(raft::core::holder{}).token;
    REQUIRE(token != 0);
    CHECK(core.is_alone() != has_observer);
    c.now += 1h;
    CHECK((core.name_lease_left(1, c.now) > 0s) != has_observer);
    c.on("a", raft::tick{});
    c.pass(2s);
    CHECK((core.leader_of("billing").value_or(raft::core::holder{}).token == token) != has_observer);
  }
}

TEST_CASE("extended leases: they outlast a restart of all other voters, also with another lease") {
  for (int const changed : {0, 1, 2}) {
    three_voters c;
    c.hold(c.first);
    REQUIRE(c.left(c.first) > 6s);
    int count = 0;
    for (auto const& node : {c.second, c.third}) {
      c.cut(c.first, node, false);
      c.kill(node);
      c.pass(1ms);
      // With another lease, the stored promise is only a promise.
      if (++count <= changed) c.at(node).o.lease = 301ms;
      c.start(node);
    }
    c.on(c.second, raft::campaign{1, shard_name});
    for (; c.left(c.first) > 0s; c.pass(50ms)) REQUIRE(c.left(c.second) == 0s);
    c.pass(10s);
    CHECK(c.left(c.second) > 0s);
  }
}

TEST_CASE("extended leases: a restarted node of a higher priority takes over, and nobody loses a name") {
  three_voters c;
  c.hold(c.second);
  c.kill(c.third);
  c.pass(1ms);
  c.at(c.third).o.priority = 2;
  c.start(c.third);
  c.pass(15s);
  CHECK(c.leader() == c.third);
  CHECK(c.told<raft::name_lost>(c.second).empty());
}

TEST_CASE("extended leases: a new leader passes a released name on without waiting") {
  three_voters c;
  c.hold(c.second);
  c.hold(c.third);
  c.kill(c.first);
  c.pass(2s);
  c.on(c.second, raft::withdraw{1});
  c.pass(50ms);
  CHECK(c.left(c.third) > 0s);
}

TEST_CASE("extended leases: a release during a cut waits for no lease") {
  for (bool const by_leader : {false, true}) {
    three_voters c;
    auto const holder = by_leader ? c.first : c.second;
    c.on(holder, raft::campaign{2, "host"});
    c.hold(holder);
    for (auto const& node : c.others(c.first)) c.cut(c.first, node, false);
    c.on(holder, raft::withdraw{2});
    c.on(holder, raft::withdraw{1});
    c.hold(c.third);
    c.pass(500ms);
    for (auto const& node : c.others(c.first)) c.heal(c.first, node);
    c.pass(1s);
    CHECK(c.left(c.third) > 0s);
    CHECK_FALSE(c.at(c.third).core->leader_of("host"));
  }
}

TEST_CASE("extended leases: a release that the last leader may have passed on frees nothing") {
  three_voters c;
  c.hold(c.second);
  c.hold(c.first);
  c.hold(c.third);
  c.on(c.second, raft::withdraw{1});
  for (auto const& node : c.others(c.first)) c.cut(c.first, node, false);
  c.pass(10ms);
  REQUIRE(c.left(c.first) > 6s);
  for (; c.left(c.first) > 0s; c.pass(50ms)) REQUIRE(c.left(c.third) == 0s);
}

TEST_CASE("election at its limits: 10,000 names of the greatest length outlast the leader") {
  three_voters c;
  auto const name = [&](std::size_t i) { return fmt::format("{:0{}}", i, c.limits.name_bytes_max); };
  for (std::size_t i = 1; i <= c.limits.names_max; ++i) c.on(c.second, raft::campaign{i, name(i)});
  c.pass(1s);
  c.hold(c.third, "one too many");
  CHECK(c.told<raft::name_won>(c.second).size() == c.limits.campaigns_max);
  CHECK(c.left(c.third) == 0s);
  c.on(c.first, raft::transfer{1, c.third});
  c.pass(12s);
  CHECK(c.leader() == c.third);
  CHECK(c.told<raft::name_lost>(c.second).empty());
  for (auto const& node : c.others({})) CHECK(c.told<raft::name_led>(node).size() == c.limits.names_max);
}

TEST_CASE("election at its limits: 1,024 candidates take their turns, and 10,000 requests are answered") {
  three_voters c;
  for (std::size_t i = 1; i <= c.limits.candidates_max; ++i) c.on(c.second, raft::campaign{i, "billing"});
  for (std::size_t i = 1; i <= c.limits.candidates_max; ++i) {
    c.pass(10ms);
    c.on(c.second, raft::withdraw{i});
  }
  CHECK(c.told<raft::name_won>(c.second).size() == c.limits.candidates_max);
  for (std::size_t i = 1; i <= c.limits.requests_max; ++i)
    c.on(c.second, raft::check_token{i, c.status(c.first).token});
  c.pass(10ms);
  CHECK((c.reply(c.second, c.limits.requests_max) == raft::result(raft::done{})));
}

TEST_CASE("election at its limits: 31 voters") {
  test::raft_cluster c;
  c.o = {};
  std::vector<std::string> all(c.limits.voters_max);
  for (std::size_t i = 0; i < all.size(); ++i) all[i] = fmt::format("v{}", i);
  c.form(all);
  c.pass(3s);
  c.on("v0", raft::campaign{1, shard_name});
  c.pass(1s);
  CHECK(c.at("v0").core->name_lease_left(1, c.now) > 6s);
}

} // namespace raft_extension_test
