// Where shards go in a rolling deploy, and when a host gives them up.
#include "shard/fitness.hpp"
#include "shard/planner.hpp"

#include <doctest/doctest.h>

#include <algorithm>

namespace shard_placement_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

// Hosts are numbers, and do at once what the planner says.
struct obedient_hosts {
  static constexpr shard::number count = 128;
  shard::table rows;
  shard::rollout rollout;
  shard::planner planner{"k", 1, {}};
  base::time_point now{};
  std::uint64_t token = 0;
  std::vector<int> moved_to;

  explicit obedient_hosts(int hosts) {
    for (int host = 0; host < hosts; ++host) join(host);
    pass(5s);
    moved_to.clear();
  }
  void join(int host) { rows.update({"k", count, 0, std::to_string(host)}, {std::to_string(host), ++token}); }
  void leave(int host) { rows.update({"k", count, 0, std::to_string(host)}, {}); }
  void pass(base::duration time) {
    for (auto const end = now + time; now < end; now += 100ms) {
      rows.settle();
      rollout.observe(rows, "leader", true, now);
      for (auto const& [node, assignment] : planner.plan(rows, now, rollout.current(now)))
        for (auto const shard : assignment.take) {
          rows.update({"k", count, shard}, {node, ++token});
          moved_to.push_back(std::stoi(node));
        }
    }
  }
  bool is_even() const {
    auto const [least, most] = std::ranges::minmax(rows.status().hosts, {}, &shard::host_status::shards);
    return most.shards <= least.shards + 1;
  }
};

// It reports failures for 15 s, and returns whether the host rests.
bool gives_up(shard::fitness& host, base::time_point& now, std::uint64_t keys, std::uint64_t own_entities,
              shard::table::other_hosts others, std::uint64_t starts_elsewhere) {
  for (std::uint64_t i = 0; i < 60 && !host.is_resting(); ++i, now += 250ms) {
    host.record({"k", 0, {i % keys}}, now);
    others.starts += starts_elsewhere;
    host.judge(others, own_entities, now);
  }
  return host.is_resting();
}

} // namespace

TEST_CASE("shard placement: two deploys in a row move each shard about once, and none onto an old host") {
  for (int const size : {3, 5, 10}) {
    obedient_hosts c(size);
    for (int const first_new : {size, 2 * size}) {
      c.moved_to.clear();
      for (int host = first_new; host < first_new + size; ++host) {
        c.join(host);
        c.pass(10s);
        c.leave(host - size);
        c.pass(10s);
      }
      CHECK(c.is_even());
      CHECK(std::ranges::min(c.moved_to) == first_new);
      CHECK(c.moved_to.size() <= 153);
    }
  }
}

TEST_CASE("shard placement: the shares even out when a deploy stalls, and at once when it is rolled back") {
  for (bool const is_rolled_back : {false, true}) {
    obedient_hosts c(3);
    c.join(3);
    c.pass(5s);
    c.leave(0);
    c.pass(5s);
    CHECK_FALSE(c.is_even());
    if (is_rolled_back) c.leave(3);
    c.pass(is_rolled_back ? 2s : 30s);
    CHECK(c.is_even());
  }
}

TEST_CASE("shard placement: a host that returns gets its own shards back") {
  obedient_hosts c(4);
  for (int const host : {0, 1}) {
    auto const before = c.rows.routes();
    c.leave(host);
    c.pass(5s);
    c.join(host);
    c.pass(5s);
    CHECK(std::ranges::equal(before, c.rows.routes(), {}, &shard::route::vm, &shard::route::vm));
  }
}

TEST_CASE("shard placement: a host on trial gets four shards") {
  obedient_hosts c(3);
  c.join(3);
  c.rows.set_starts("3", {.is_on_trial = true});
  c.pass(5s);
  CHECK(c.moved_to == std::vector{3, 3, 3, 3});
  c.rows.set_starts("3", {.starts = 1});
  c.pass(5s);
  CHECK(c.is_even());
}

TEST_CASE("shard placement: a host gets shards for balance when it has caught up, however late") {
  for (auto const delay : {1s, 29s, 600s}) {
    obedient_hosts c(3);
    c.rows.set_catching_up("3", true);
    c.join(3);
    c.pass(delay);
    CHECK(c.moved_to.empty());
    CHECK_FALSE(c.planner.next_deadline());
    c.rows.set_catching_up("3", false);
    c.pass(900ms);
    CHECK(c.is_even());
  }
}

TEST_CASE("shard placement: a drain goes to hosts that have caught up, and else to any at once") {
  obedient_hosts c(2);
  c.rows.set_catching_up("2", true);
  c.join(2);
  c.pass(1s);
  c.leave(0);
  c.pass(100ms);
  CHECK(c.moved_to == std::vector(64, 1));
  c.moved_to.clear();
  c.leave(1);
  c.pass(100ms);
  CHECK(c.moved_to == std::vector(128, 2));
}

TEST_CASE("shard placement: a cold start does not give everything to the first host that has caught up") {
  obedient_hosts c(0);
  c.rows.set_catching_up("1", true);
  c.join(0);
  c.join(1);
  c.pass(1s);
  CHECK(c.is_even());
  CHECK(c.moved_to.size() == 128);
}

TEST_CASE("shard fitness: a host gives up only if others do better") {
  auto const rests = [](std::uint64_t keys, std::uint64_t own_entities, std::size_t working,
                        std::uint64_t starts) {
    shard::fitness host;
    base::time_point now{};
    return gives_up(host, now, keys, own_entities, {2, working, 50}, starts);
  };
  CHECK(rests(30, 0, 2, 0));
  CHECK(rests(30, 40, 1, 1));
  CHECK_FALSE(rests(1, 0, 2, 1));   // It is one bad key.
  CHECK_FALSE(rests(30, 0, 0, 0));  // The database is down for all.
  CHECK_FALSE(rests(30, 40, 2, 0)); // It may be, because nobody else has tried.
}

TEST_CASE("shard fitness: the rest doubles, and ends when no other host is left") {
  shard::fitness host;
  base::time_point now{};
  shard::table::other_hosts const others{2, 2, 50};
  for (auto const rest : {20s, 40s}) {
    REQUIRE(gives_up(host, now, 30, 0, others, 0));
    host.judge(others, 0, now += rest - 1s);
    CHECK(host.is_resting());
    host.judge(others, 0, now += 1s);
    CHECK_FALSE(host.is_resting());
  }
  REQUIRE(gives_up(host, now, 30, 0, others, 0));
  host.judge({}, 0, now);
  CHECK(host.summary().is_on_trial);
  host.record({"k", 1}, now);
  CHECK_FALSE(host.summary().is_on_trial);
}

TEST_CASE("shard fitness: the rest lasts for as long as the host's store fails") {
  shard::fitness host;
  base::time_point now{};
  shard::table::other_hosts const others{2, 2, 50};
  REQUIRE(gives_up(host, now, 30, 0, others, 0));
  for (std::uint64_t poll = 0; poll < 60; ++poll) {
    host.judge(others, 0, now += 10s);
    REQUIRE(host.is_resting());
    host.record({"k", 0, {poll}}, now);
  }
  host.record({"k", 1}, now);
  host.judge(others, 0, now += 15s);
  CHECK_FALSE(host.is_resting());
}

} // namespace shard_placement_test
