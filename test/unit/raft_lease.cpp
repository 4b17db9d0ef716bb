// One client of a Kubernetes Lease with the default times. The simulator (sim --churn) has whole clusters.
#include "raft/lease_client.hpp"

#include <doctest/doctest.h>

#include <functional>
#include <optional>
#include <string>

namespace remora::raft_lease_test {

using namespace std::chrono_literals;
using raft::lease_outcome;
using raft::lease_record;

namespace {

struct bench {
  raft::lease_client client{"me", 15s};
  base::time_point now = base::time_point{} + 1h;
  std::optional<lease_record> stored = lease_record{.term = 1, .version = "0", .is_released = true};
  std::function<std::optional<raft::lease_answer>(raft::lease_request const&)> fault;
  bool is_silent = false;
  bool wants = true;
  bool has_lapsed = false;
  int requests = 0;
  int versions = 0;

  void store(lease_record r) {
    r.version = std::to_string(++versions);
    stored = std::move(r);
  }

  raft::lease_answer serve(raft::lease_request const& r) {
    if (auto answer = fault ? fault(r) : std::nullopt) return *answer;
    if (!stored && r.verb != raft::lease_verb::create) return {r.id, lease_outcome::missing};
    if (r.verb != raft::lease_verb::get) {
      if (stored && stored->version != r.record.version) return {r.id, lease_outcome::conflict};
      store(r.record);
      stored->renewal = stored->version;
    }
    return {r.id, lease_outcome::found, stored.value_or(lease_record{})};
  }

  void pass(base::duration time) {
    for (auto const until = now + time; now < until; now += 10ms) {
      bool const held = client.term() != 0;
      if (auto const request = client.next({wants, 1}, now)) {
        ++requests;
        if (!is_silent) client.answered(serve(*request), now);
      }
      has_lapsed = has_lapsed || (held && client.term() == 0);
    }
  }

  base::duration time_to_acquire(std::function<void()> const& each_second = [] {}) {
    auto const from = now;
    for (; client.term() == 0 && now < from + 2min; each_second()) pass(1s);
    return now - from;
  }
};

constexpr auto other = "other@h_00000000000000ab";

lease_record held_by_other(raft::term t = 7) { return {.holder = other, .term = t, .duration = 15s}; }

// The client has seen another node hold the Lease, and then this edit.
base::duration wait_after(std::optional<lease_record> const& edit) {
  bench b;
  b.store(held_by_other());
  b.pass(1s);
  b.stored.reset();
  if (edit) b.store(*edit);
  auto const waited = b.time_to_acquire();
  CHECK(b.client.term() > 7);
  return waited;
}

} // namespace

TEST_CASE("lease client: only the holder's own release skips the wait") {
  CHECK(wait_after(lease_record{.term = 7, .duration = 15s, .is_released = true}) <= 2s);
  CHECK(wait_after(lease_record{.term = 7, .duration = 15s}) >= 16s);
  CHECK(wait_after(lease_record{.term = 7, .duration = 1s}) >= 16s);
  CHECK(wait_after(lease_record{.holder = "other", .term = 7, .duration = 1s}) >= 16s);
  CHECK(wait_after(lease_record{.holder = "me", .term = 7, .duration = 15s}) >= 16s);
  CHECK(wait_after(lease_record{.term = 3, .duration = 15s, .is_released = true}) >= 16s);
  CHECK(wait_after(lease_record{}) >= 16s);
  CHECK(wait_after(std::nullopt) >= 16s);
}

TEST_CASE("lease client: a node that starts outwaits a holder, whatever was done to the Lease") {
  for (auto const& edited :
       {lease_record{.term = 7}, lease_record{}, lease_record{.holder = other, .term = 7, .duration = 1s},
        lease_record{.holder = other, .duration = 1s},
        lease_record{.holder = "kubectl", .term = 7, .duration = 1s}}) {
    bench b;
    b.store(edited);
    CHECK(b.time_to_acquire() == 16s);
  }
  bench deleted;
  deleted.stored.reset();
  CHECK(deleted.time_to_acquire() == 16s);
  CHECK(bench().time_to_acquire() == 1s);
}

TEST_CASE("lease client: a lengthened duration counts until the next renewal, and hides no dead holder") {
  bench b;
  b.store({.holder = other, .term = 7, .duration = 24h});
  b.pass(16s);
  CHECK(b.client.other_holder(b.now).empty());
  CHECK(b.client.why_no_leader(b.now).find("does not renew it; it expires 86400 s") != std::string::npos);
  b.store({.holder = other, .term = 7, .duration = 15s, .renewal = "later"});
  CHECK(b.time_to_acquire() <= 18s);
}

TEST_CASE("lease client: the duration of another program ends with its Lease") {
  bench b;
  b.store({.holder = "client-go", .duration = 24h});
  b.pass(1s);
  b.stored.reset();
  CHECK(b.time_to_acquire() <= 18s);
}

TEST_CASE("lease client: the holder takes a cleared Lease back at once") {
  bench b;
  b.pass(1s);
  auto const before = b.client.term();
  b.store({.term = before, .duration = 15s});
  b.pass(1500ms);
  CHECK(b.client.term() > before);
}

TEST_CASE("lease client: expiry follows the Lease's own fields") {
  for (auto const duration : {5s, 40s}) {
    bench b;
    lease_record const record{.holder = "client-go", .duration = duration};
    b.store(record);
    auto const waited = b.time_to_acquire([&] { b.store(record); });
    CHECK(waited >= duration);
    CHECK(waited <= duration + 3s);
  }
}

TEST_CASE("lease client: the holder outlasts an outage of ten seconds, whenever it begins") {
  for (bool const is_silent : {false, true})
    for (auto offset = 0ms; offset <= 2s; offset += 50ms) {
      bench b;
      b.pass(4s + offset);
      b.is_silent = is_silent;
      b.fault = [](auto const& r) { return raft::lease_answer{.id = r.id, .problem = "503"}; };
      b.pass(10s);
      b.is_silent = false;
      b.fault = {};
      b.pass(5s);
      CHECK_MESSAGE(!b.has_lapsed, offset.count());
    }
}

TEST_CASE("lease client: the holder steps down before a rival may take over") {
  bench b;
  b.pass(20ms);
  REQUIRE(b.client.term() != 0);
  b.is_silent = true;
  b.pass(13100ms);
  CHECK(b.client.term() == 0);
}

TEST_CASE("lease client: conflicts back off, and Retry-After is honoured") {
  bench conflicts;
  conflicts.pass(1s);
  conflicts.fault = [](raft::lease_request const& r) -> std::optional<raft::lease_answer> {
    if (r.verb == raft::lease_verb::get) return std::nullopt;
    return raft::lease_answer{r.id, lease_outcome::conflict};
  };
  conflicts.pass(10s);
  CHECK(conflicts.requests <= 20);

  bench throttled;
  throttled.fault = [](auto const& r) { return raft::lease_answer{.id = r.id, .retry_after = 7s}; };
  throttled.pass(1s);
  throttled.client.poll_soon(throttled.now);
  throttled.pass(5900ms);
  CHECK(throttled.requests == 1);
  throttled.pass(200ms);
  CHECK(throttled.requests == 2);
}

TEST_CASE("lease client: a standby knows the holder only while that renews") {
  bench b;
  b.wants = false;
  b.store(held_by_other());
  b.pass(14s);
  CHECK(b.client.other_holder(b.now) == other);
  b.pass(2s);
  CHECK(b.client.other_holder(b.now).empty());
}

TEST_CASE("lease client: only a later renewal shows that a lost holder still runs") {
  bench b;
  auto const lost_at = b.now;
  auto const renews_after = [&](raft::term t) {
    auto record = held_by_other(t);
    record.renewal = std::to_string(b.versions);
    b.store(record);
    b.pass(2s);
    return b.client.other_has_renewed_since(lost_at, b.now);
  };
  CHECK_FALSE(renews_after(7));
  CHECK_FALSE(renews_after(7)); // This one may have been in flight.
  CHECK(renews_after(7));
  CHECK_FALSE(renews_after(8));
  CHECK(renews_after(8));

  b.is_silent = true;
  b.pass(8s);
  CHECK(renews_after(8));
  b.pass(8s);
  CHECK(b.client.why_no_leader(b.now, lost_at)
            .ends_with(std::string("in time; its last known holder is ") + other));
}

} // namespace remora::raft_lease_test
