#include "hosts/postgres_lease.hpp"

#include "etf/builder.hpp"

#include <doctest/doctest.h>

#include <string>
#include <vector>

namespace remora::hosts_postgres_lease_test {

using namespace std::chrono_literals;
using raft::lease_outcome;
using raft::lease_verb;
using texts = std::vector<std::string>;

namespace {

raft::lease_answer answer(texts const& rows, lease_verb verb = lease_verb::get) {
  return hosts::postgres_lease::from_result({.verb = verb}, *etf::make(etf::tup(etf::am("ok"), rows)));
}

} // namespace

// This is a stored format, so the sample never changes.
TEST_CASE("postgres lease: a row of schema 1 is read, also with a column of a later one") {
  auto const got = answer({R"({"name": "shop", "term": 630720001, "holder": "a_remora@h_00000000000000ab",
    "version": "5f0c6c1e8a574c1b", "written_at": "2026-12-31T00:00:00+00:00", "duration_ms": 15000,
    "has_horizon": false, "is_released": false, "silent_sessions": [7, 18446744073709551615], "later": 1})"});
  REQUIRE(got.outcome == lease_outcome::found);
  CHECK(got.record.term == 630'720'001);
  CHECK(got.record.duration == 15s);
  CHECK(got.record.renewal == "5f0c6c1e8a574c1b");
  auto const write =
      hosts::postgres_lease::to_query("shop", {.verb = lease_verb::update, .record = got.record}, 255);
  CHECK(write.parameters == texts{"shop", "00000000000000ff", "a_remora@h_00000000000000ab", "630720001",
                                  "15000", "false", "false", "{7,18446744073709551615}", "5f0c6c1e8a574c1b"});
}

TEST_CASE("postgres lease: only a clear answer counts") {
  CHECK(answer({"missing"}).outcome == lease_outcome::missing);
  CHECK(answer({}, lease_verb::update).outcome == lease_outcome::conflict);
  for (auto const& rows : {texts{}, texts{"read_only"}, texts{"denied"}, texts{"{}"}, texts{"[1]"},
                           texts{"missing", "missing"}}) {
    CHECK(answer(rows).outcome == lease_outcome::failed);
    CHECK(!answer(rows).problem.empty());
  }
}

} // namespace remora::hosts_postgres_lease_test
