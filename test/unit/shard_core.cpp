// The formats and the limits of the shard core, and the cases that test/sim/shards.cpp does not reach.
#include "raft/types.hpp"
#include "shard/core.hpp"

#include <doctest/doctest.h>

namespace shard_core_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

struct subject {
  shard::core core{"a@h", 1};
  base::time_point now{};

  template <class Effect>
  std::vector<Effect> feed(shard::event const& e) {
    shard::effects out;
    core.handle(e, now, out);
    core.handle(shard::tick{}, now, out);
    std::vector<Effect> found;
    for (auto const& one : out)
      if (auto const* const wanted = std::get_if<Effect>(&one)) found.push_back(*wanted);
    return found;
  }
  void tell(shard::event const& e) { feed<shard::send>(e); }
  shard::view view(shard::report const& r = {"k", 2, "vm@h", 1, true}) {
    return *feed<shard::answer>(r).at(0).view;
  }
  void win(std::string const& name, std::uint64_t token) {
    tell(shard::name_held{name, token});
    tell(shard::name_led{name, "a@h", token});
  }
  void become_host() {
    tell(shard::leader_changed{"b@h"});
    view();
    win("$remora/host/2/vm@h/k", 1);
  }
  std::size_t assign_from(std::string const& node) {
    return feed<shard::campaign>(
               shard::message{node, shard::wire::write(shard::wire::assignment{"k", 2, {0}})})
        .size();
  }
};

} // namespace

TEST_CASE("shards: moves that follow each other give one sentence") {
  subject s;
  s.tell(shard::name_led{"$remora/host/3/a@h/lots", "a_remora@h", 1});
  s.tell(shard::name_led{"$remora/host/3/c@h/lots", "c_remora@h", 2});
  auto const give_all_to = [&](std::string const& node) {
    for (shard::number n = 0; n < 3; ++n) {
      auto const name = shard::to_text({"lots", 3, n});
      s.now += 1s;
      CHECK(s.feed<shard::notice>(shard::name_led{name, "", 0}).empty());
      CHECK(s.feed<shard::notice>(shard::name_led{name, node, 3}).empty());
    }
    s.now = s.core.next_deadline().value();
    auto const lines = s.feed<shard::notice>(shard::tick{});
    CHECK(lines.size() == 1);
    return lines.at(0).text;
  };
  CHECK(give_all_to("a_remora@h") == "a@h has 3 shards of lots");
  CHECK(give_all_to("c_remora@h") == "3 shards of lots moved from a@h to c@h");
  CHECK_FALSE(s.core.next_deadline());
}

TEST_CASE("shard names: each has one spelling, and the longest fits an election") {
  CHECK(shard::parse_name("$remora/shard/128/7/a/b")->kind == "a/b");
  CHECK(shard::parse_name("$remora/host/128/vm@h/k")->vm == "vm@h");
  for (auto const* const text :
       {"", "billing", "$remora", "$remora/shard/128/07/k", "$remora/shard/128/128/k",
        "$remora/shard/1025/0/k", "$remora/shard/65537/0/k", "$remora/shard/1/0/", "$remora/host/1//k",
        "$remora/other/1/0/k"})
    CHECK_FALSE(shard::parse_name(text));
  shard::election_name const longest{std::string(shard::kind_bytes_max, 'k'), shard::count_max, 0,
                                     std::string(shard::vm_bytes_max, 'v')};
  CHECK(to_text(longest).size() <= raft::limits{}.name_bytes_max);
}

TEST_CASE("shard messages: only whole ones within the limits are read") {
  using namespace shard::wire;
  for (body const& message :
       {body(assignment{"k", 4, {1, 3}, {{2, 9}}}), body(census{"k", 7}), body(starts{"k", {7, true, false}}),
        body(deploy{"k", 9, 100}), body(catching_up{"k", true})}) {
    auto const bytes = shard::wire::write(message);
    CHECK((shard::wire::read(bytes) == message));
    CHECK_FALSE(shard::wire::read(bytes + "x"));
    for (std::size_t size = 0; size < bytes.size(); ++size)
      CHECK_FALSE(shard::wire::read(bytes.substr(0, size)));
  }
  for (auto const& wrong :
       {assignment{"k", 4, {4}}, assignment{"k", 1, {0, 0}}, assignment{"k", shard::count_max + 1}})
    CHECK_FALSE(shard::wire::read(shard::wire::write(wrong)));
}

TEST_CASE("shard core: a report beyond a limit is refused with the reason") {
  subject s;
  CHECK(s.view({std::string(65, 'k'), 1, "vm@h"}).problem == "the name must have 1 to 64 bytes");
  CHECK(s.view({"k", 0, "vm@h"}).problem == "there must be 1 to 1024 shards");
  CHECK(s.view({"k", 1, std::string(171, 'v'), 1, true}).is_refused);
  for (std::size_t i = 0; i < shard::kinds_max; ++i)
    CHECK_FALSE(s.view({std::to_string(i), 1, "vm@h"}).is_refused);
  CHECK(s.view().problem == "a VM may use 64 kinds of entities");
  s.now += 2s;
  s.tell(shard::tick{});
  CHECK(s.core.status(s.now).empty());
}

TEST_CASE("shard core: a kind whose shards do not fit into the named elections is refused") {
  subject s;
  for (int i = 0; i < 9; ++i) CHECK_FALSE(s.view({std::to_string(i), 1'024, "vm@h", 1, true}).is_refused);
  CHECK(s.view({"k", 775, "vm@h", 1, true}).problem.starts_with("its 775 shards do not fit"));
  CHECK_FALSE(s.view({"k", 774, "vm@h", 1, true}).is_refused);
}

TEST_CASE("shard core: it says what the election lacks") {
  subject s;
  CHECK(s.view().problem.starts_with("no election is configured"));
  CHECK_FALSE(s.view().lacks_leader);
  s.tell(shard::leader_changed{});
  CHECK(s.view().lacks_leader);
  CHECK(s.view().problem.starts_with("there is no leader"));
}

TEST_CASE("shard core: only the leader assigns, and a failed campaign is tried again") {
  subject s;
  s.become_host();
  CHECK(s.assign_from("c@h") == 0);
  CHECK(s.assign_from("b@h") == 1);
  CHECK(s.assign_from("b@h") == 0);
  s.tell(shard::campaign_failed{"$remora/shard/2/0/k"});
  CHECK(s.assign_from("b@h") == 1);
}

TEST_CASE("shard core: a shard does not run beside an older one of another count") {
  for (bool const has_rival : {false, true}) {
    subject s;
    s.become_host();
    s.assign_from("b@h");
    s.tell(shard::name_held{"$remora/shard/2/0/k", 9});
    CHECK(s.view().run.empty());
    if (has_rival) s.tell(shard::name_led{"$remora/shard/3/1/k", "c@h", 8});
    s.tell(shard::name_led{"$remora/shard/2/0/k", "a@h", 9});
    CHECK(s.view().run.empty() == has_rival);
  }
}

TEST_CASE("shard core: a node that is alone keeps the shards of a silent VM") {
  subject s;
  s.become_host();
  s.tell(shard::alone_changed{true, 2s});
  s.assign_from("b@h");
  s.win("$remora/shard/2/0/k", 9);
  REQUIRE(s.view().run.size() == 1);
  s.now += 1h;
  CHECK(s.feed<shard::withdraw>(shard::tick{}).empty());
  CHECK(s.core.next_deadline().value_or(base::time_point::max()) > s.now);
  SUBCASE("until a name lease after a second node has come") {
    CHECK(s.feed<shard::withdraw>(shard::alone_changed{false, 2s}).empty());
    s.now += 2s;
    CHECK(s.feed<shard::withdraw>(shard::tick{}).size() == 2);
  }
  SUBCASE("until that VM is started again") {
    CHECK(s.feed<shard::withdraw>(shard::report{"k", 2, "vm@h", 2, true}).size() == 2);
  }
}

TEST_CASE("shard core: the view says whether the node drains, and whether it has a successor") {
  subject s;
  s.become_host();
  CHECK_FALSE(s.view().is_draining);
  CHECK_FALSE(s.view().has_successor);
  s.tell(shard::name_led{"$remora/host/2/vm@b/k", "b@h", 2});
  s.tell(shard::asked_back{"$remora/host/2/vm@h/k"});
  CHECK(s.view().is_draining);
  CHECK(s.view().has_successor);
}

TEST_CASE("shard core: a new host catches up when its VM has read a copy that was whole after it joined") {
  subject s;
  auto const is_catching_up = [&](shard::replica const& copy) {
    return s.view({.kind = "k", .count = 2, .vm = "vm@h", .creation = 1, .hosts = true, .replica = copy})
        .is_catching_up;
  };
  s.tell(shard::leader_changed{"b@h"});
  CHECK_FALSE(is_catching_up({.scopes = 0}));
  for (std::uint64_t const token : {1U, 2U}) {
    CHECK(is_catching_up({1, true, 10, 10}));
    CHECK(s.feed<shard::recheck_scopes>(shard::name_held{"$remora/host/2/vm@h/k", token}).size() == 1);
    CHECK(is_catching_up({1, false, 20, 20}));
    CHECK(is_catching_up({1, true, 30, 29}));
    CHECK_FALSE(is_catching_up({1, true, 40, 30}));
    CHECK_FALSE(is_catching_up({1, false, 50, 30})); // Another node hangs.
    s.tell(shard::name_held{"$remora/host/2/vm@h/k", 0});
  }
  s.tell(shard::name_held{"$remora/host/2/vm@h/k", 3});
  CHECK_FALSE(is_catching_up({1, true, 60, std::nullopt}));
  CHECK(is_catching_up({2, false, 70, 70}));
}

TEST_CASE("shard core: only the wait for a VM that the host has not met has a limit") {
  subject s;
  auto const is_catching_up = [&](shard::replica const& copy) {
    return s.view({.kind = "k", .count = 2, .vm = "vm@h", .creation = 1, .hosts = true, .replica = copy})
        .is_catching_up;
  };
  s.tell(shard::leader_changed{"b@h"});
  CHECK(is_catching_up({.scopes = 1}));
  s.tell(shard::name_held{"$remora/host/2/vm@h/k", 1});
  CHECK(is_catching_up({.scopes = 1, .has_met_vms = false}));
  s.now += shard::catch_up::meeting_max;
  CHECK(is_catching_up({.scopes = 1, .is_whole = false, .has_met_vms = false}));
  CHECK_FALSE(is_catching_up({.scopes = 1, .has_met_vms = false}));
}

TEST_CASE("shard core: a host catches up until it has the global names of those that own shards") {
  using enum shard::joins::stage;
  subject s;
  s.become_host();
  s.tell(shard::name_led{"$remora/host/2/owner@h/k", "b@h", 2});
  s.tell(shard::name_led{"$remora/shard/2/0/k", "b@h", 3});
  s.tell(shard::name_led{"$remora/host/2/newcomer@h/k", "c@h", 4});
  auto const is_catching_up = [&](shard::joins const& now) {
    return s.view({.kind = "k", .count = 2, .vm = "vm@h", .creation = 1, .hosts = true, .joins = now})
        .is_catching_up;
  };
  CHECK(is_catching_up({.vm = joining}));
  CHECK(is_catching_up({.vm = apart, .is_companion_joining = true}));
  CHECK_FALSE(is_catching_up({.vm = apart})); // It has `connect_all false`, or only such peers.
  CHECK_FALSE(is_catching_up({.vm = joined, .is_companion_joining = true})); // The companion has restarted.
  CHECK_FALSE(is_catching_up({joined, {"newcomer@h", "visitor@h"}}));
  CHECK(is_catching_up({joined, {"owner@h"}})); // It has joined only the newcomer.
  SUBCASE("an owner that lacks the names itself holds up nobody") {
    s.tell(shard::message{"b@h", shard::wire::write(shard::wire::catching_up{"k", true})});
    CHECK_FALSE(is_catching_up({joined, {"owner@h"}}));
  }
  SUBCASE("owners do not wait for each other") {
    s.win("$remora/shard/2/1/k", 5);
    CHECK_FALSE(is_catching_up({joined, {"owner@h"}}));
    CHECK(is_catching_up({joining, {"owner@h"}}));
  }
}

TEST_CASE("shard core: the leader hears that a host catches up before its campaign, and on each connection") {
  subject s;
  s.tell(shard::leader_changed{"b@h"});
  auto const pending = shard::wire::write(shard::wire::catching_up{"k", true});
  shard::effects out;
  s.core.handle(shard::report{.kind = "k", .count = 2, .vm = "vm@h", .hosts = true, .replica = {.scopes = 1}},
                s.now, out);
  CHECK(std::get<shard::send>(out.at(0)).bytes == pending);
  CHECK(std::holds_alternative<shard::campaign>(out.at(1)));
  auto const again = s.feed<shard::send>(shard::peer_up{"b@h"}).at(0);
  CHECK(again.node == "b@h");
  CHECK(again.bytes == pending);
  auto const to_next_leader = s.feed<shard::send>(shard::leader_changed{"c@h"}).at(0);
  CHECK(to_next_leader.node == "c@h");
  CHECK(to_next_leader.bytes == pending);
  CHECK(s.feed<shard::send>(shard::vm_ended{}).at(0).bytes ==
        shard::wire::write(shard::wire::catching_up{"k", false}));
}

TEST_CASE("shard planner: shards that do not leave hold up no others") {
  shard::table rows;
  rows.update({"k", 32, 0, "vm@a"}, {"a@h", 1});
  rows.update({"k", 32, 0, "vm@b"}, {"b@h", 2});
  for (shard::number shard = 0; shard < 32; ++shard) rows.update({"k", 32, shard}, {"a@h", 3});
  rows.settle();
  base::time_point const start{};
  shard::planner planner("k", 2, start);
  planner.plan(rows, start);
  CHECK(planner.plan(rows, start + 1s).at("a@h").give.size() == shard::moves_max);
  CHECK(planner.plan(rows, start + 2s).at("a@h").give.size() == shard::moves_max);
  CHECK(planner.plan(rows, start + 4s).at("a@h").give.size() == 2 * shard::moves_max);
}

TEST_CASE("shard core: the status counts shards, entities and moves") {
  subject s;
  s.tell(shard::name_led{"$remora/host/2/vm@b/k", "b@h", 1});
  s.tell(shard::name_led{"$remora/shard/2/0/k", "c@h", 2});
  s.tell(shard::name_led{"$remora/shard/2/0/k", "b@h", 3});
  s.tell(shard::message{"b@h", shard::wire::write(shard::wire::census{"k", 7})});
  auto const status = s.core.status(s.now).at(0);
  CHECK(status.moves == 1);
  CHECK(status.unowned == 1);
  CHECK(status.hosts.at(0).vm == "vm@b");
  CHECK(status.hosts.at(0).entities == 7);
}

} // namespace shard_core_test
