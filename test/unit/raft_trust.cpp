// Whom election believes. A peer with the cookie is not a voter: it can neither lead, nor vote, nor say who
// votes; and no word uses up terms. An owner's command mends what was broken so, and tokens only grow.
#include "unit/raft_cluster.hpp"

#include <doctest/doctest.h>

#include <algorithm>

namespace raft_trust_test {

using namespace remora;
using namespace std::chrono_literals;
using test::raft_cluster;
namespace wire = raft::wire;

namespace {

constexpr raft::limits limits{};

// Three voters with a leader, and x@h, a peer of all of them that has the cookie and nothing else.
struct with_stranger : raft_cluster {
  explicit with_stranger(std::uint64_t term_rate = 1) {
    limits.term_rate = term_rate;
    form({"a", "b", "c"});
    for (auto const* const l : {"a", "b", "c"}) on(l, raft::peer_up{"x@h"});
    first = leader();
    before = status("a");
  }
  void say(wire::body const& b, std::string const& from = "x") {
    for (auto const* const l : {"a", "b", "c"}) deliver(from, l, b, before.config.cluster);
  }
  // Nobody has taken anything of it over.
  void nothing_has_changed() {
    pass(2s);
    CHECK(leader() == first);
    for (auto const* const l : {"a", "b", "c"}) {
      CHECK(status(l).term == before.term);
      CHECK(status(l).config == before.config);
    }
  }
  std::string letter_of_follower() const { return first == "a@h" ? "b" : "a"; }
  std::string first;
  raft::status before;
};

wire::heartbeat heartbeat_of(raft::term t) {
  return {t, raft::token_of(t, 1), 1, {}, std::nullopt, {}, false, 1s};
}

raft::configuration forged(raft::configuration c, raft::term t) {
  c.term = t;
  c.version = limits.version_max;
  c.voters = {{"x@h", 9}};
  return c;
}

} // namespace

TEST_CASE("election, trust: who is not a voter does not lead, whatever its term") {
  for (auto const t : {raft::term{7}, limits.term_jump_max, limits.term_max}) {
    with_stranger c;
    c.say(heartbeat_of(t));
    auto whole = heartbeat_of(t);
    whole.full = forged(c.before.config, t);
    c.say(whole);
    c.say(wire::ask_vote{false, t, 0, forged(c.before.config, t)});
    c.say(wire::ask_vote{true, t, 0, c.before.config});
    c.say(wire::vote{false, c.before.term, t, true, 9, {}, forged(c.before.config, t)});
    c.say(wire::heartbeat_reply{t, 0, 9, {}, 1, {}, {}, 0});
    c.say(wire::timeout_now{c.before.term});
    c.say(wire::hello{true, 9, 1, true, 0, t, forged(c.before.config, t)});
    c.say(wire::leave{c.before.term});
    c.nothing_has_changed();
    CHECK(c.at("a").core->malformed_count() > 0);
  }
}

TEST_CASE("election, trust: that somebody is not heard is said once for each cause") {
  with_stranger c;
  for (int i = 0; i < 10; ++i) c.say(heartbeat_of(7));
  auto const said = c.told<raft::distrusted>("a");
  REQUIRE(said.size() == 1);
  CHECK(describe(raft::news(said.front())) == "distrusted x@h: it acts as a voter, but is not a known one");
  c.say(heartbeat_of(limits.term_max));
  REQUIRE(c.told<raft::distrusted>("a").size() == 2);
  CHECK(c.told<raft::distrusted>("a").back().text.find("remora election raise") != std::string::npos);
}

TEST_CASE(
    "election, trust: a forged leave of the leader comes over another's connection, and ends no promise") {
  with_stranger c;
  auto const follower = c.letter_of_follower();
  c.at(c.first).paused = true; // it hears nothing for a moment; its lease goes on
  c.say(wire::leave{c.before.term});
  c.pass(60ms);
  CHECK(c.leader() == c.first);
  CHECK(c.status(follower).leader == c.first);
}

TEST_CASE("election, trust: terms jump by a year of elections, and no further") {
  for (bool const too_far : {false, true}) {
    with_stranger c(0); // all began with term 0, and no time adds to it
    auto const voter = c.letter_of_follower();
    auto const t = limits.term_jump_max + (too_far ? 1 : 0);
    c.deliver(voter, c.first, wire::heartbeat_reply{t, 0, c.at(voter).disk->instance, {}, 1, {}, {}, 0},
              c.before.config.cluster);
    c.pass(10ms);
    CHECK((c.status(c.first).term >= t) == !too_far);
    CHECK((c.leader() == c.first) == too_far);
  }
  with_stranger c; // and when they have jumped, a leader is elected in one that is greater
  auto const voter = c.letter_of_follower();
  c.deliver(voter, c.first,
            wire::heartbeat_reply{limits.term_jump_max, 0, c.at(voter).disk->instance, {}, 1, {}, {}, 0},
            c.before.config.cluster);
  c.pass(2s);
  REQUIRE(c.leader().size() == 3);
  CHECK(raft::term_of(c.status(c.leader()).token) > limits.term_jump_max);
}

TEST_CASE("election, trust: what can be is counted without wrapping, up to the last term") {
  raft_cluster c;
  c.limits.term_jump_max = UINT64_MAX - 5;
  c.limits.term_rate = UINT64_MAX / 2;
  c.form({"a", "b", "c"});
  auto const first = c.leader();
  c.deliver(first == "a@h" ? "b" : "a", first,
            wire::heartbeat_reply{
                c.limits.term_max, 0, c.at(first == "a@h" ? "b" : "a").disk->instance, {}, 1, {}, {}, 0},
            c.status("a").config.cluster);
  c.pass(2s);
  CHECK(c.status(first).term == c.limits.term_max); // and that is the end of it: saturated, and not zero
  CHECK(c.leader().empty());
}

TEST_CASE("election, trust: who was away hears of the next voters from one that it knows") {
  raft_cluster c;
  c.form({"a", "b", "c"});
  c.kill("c");
  c.pass(1s);
  for (auto const* const l : {"d", "e"}) {
    c.add(l);
    c.start(l);
    c.pass(1s);
    c.on("a", raft::add_voter{l[0] == 'd' ? 1U : 2U, std::string(l) + "@h"});
    c.pass(1s);
  }
  c.on("b", raft::remove_voter{3, "b@h"}); // it observes from now on, and knows
  c.pass(2s);
  c.kill("a");
  c.pass(2s);
  CHECK(c.leader().empty()); // d and e are not enough: it is needed
  c.start("c");              // of whom it knew, b is there, which votes no more
  c.pass(5s);
  REQUIRE(c.leader().size() == 3);
  CHECK(c.status("c").config == c.status("d").config);
  CHECK(c.status("c").leader == c.leader());
}

TEST_CASE(
    "election, trust: a successor of whom nothing is known is told from nobody, until the owner lists it") {
  with_stranger c;
  auto const follower = c.letter_of_follower();
  c.deliver("x", follower, wire::hello{false, 9, 1, true, 0, 2, forged(c.before.config, 2)},
            c.before.config.cluster);
  CHECK(c.status(follower).config == c.before.config);
  auto o = c.at(follower).o;
  o.voters = {"x@h"};
  c.on(follower, raft::configure{o});
  c.deliver("x", follower, wire::hello{false, 9, 1, true, 0, 2, forged(c.before.config, 2)},
            c.before.config.cluster);
  c.pass(10ms);
  CHECK(c.status(follower).config.voters.front().node == "x@h");
}

TEST_CASE("election, raise: every later token is greater, and that is on disk before it is said") {
  for (bool const at_leader : {true, false}) {
    with_stranger c;
    auto const where = at_leader ? c.first.substr(0, 1) : c.letter_of_follower();
    std::uint64_t const token = raft::name_token_of(1'000'000, 77);
    c.at(where).disk_time = 50ms;
    c.on(where, raft::raise{1, token});
    c.pass(10ms);
    CHECK_FALSE(c.reply(where, 1).has_value());
    c.pass(2s);
    CHECK(c.reply(where, 1) == raft::result(raft::done{}));
    CHECK(c.at(where).disk->term >= 1'000'000);
    REQUIRE(c.leader().size() == 3);
    CHECK(c.status(c.leader()).token > token);
    c.on(where, raft::raise{2, 5}); // they are already
    CHECK(c.reply(where, 2) == raft::result(raft::done{}));
  }
}

TEST_CASE(
    "election, raise: a holder of a lower token gets a greater one, in whatever order voters are told") {
  std::vector<std::string> order{"a", "b", "c"};
  do {
    raft_cluster c;
    c.form({"a", "b", "c"});
    c.on("b", raft::campaign{1, "job"});
    c.pass(5s);
    REQUIRE(c.told<raft::name_won>("b").size() == 1);
    std::uint64_t const token = raft::name_token_of(1'000, 77);
    for (auto const& letter : order) {
      c.on(letter, raft::raise{1, token});
      c.pass(1s);
    }
    c.pass(5s);
    auto const won = c.told<raft::name_won>("b");
    CHECK(won.back().token > token);
    CHECK(c.at("b").core->name_lease_left(1, c.now) > 0ns);
    for (auto const& letter : order) c.on(letter, raft::raise{2, token}); // A repeat disturbs nothing.
    c.pass(5s);
    CHECK(c.told<raft::name_won>("b").size() == won.size());
  } while (std::ranges::next_permutation(order).found);
}

TEST_CASE("election, raise: voters whose terms are too far apart to be believed are brought together") {
  raft_cluster c;
  c.form({"a", "b", "c"});
  auto const far = std::uint64_t{1} << 40U;
  for (auto const* const l : {"a", "b", "c"}) c.kill(l);
  c.pass(1s);
  c.at("a").disk->term = far; // an earlier release believed somebody
  for (auto const* const l : {"a", "b", "c"}) c.start(l);
  c.pass(3s);
  auto const meanwhile = c.leader();
  CHECK((meanwhile == "b@h" || meanwhile == "c@h")); // a majority goes on without it
  CHECK(c.status("a").leader.empty());
  auto const token = c.status(meanwhile).token;
  for (auto const* const l : {"b", "c"}) c.on(l, raft::raise{1, raft::token_of(far, 0)});
  c.pass(3s);
  REQUIRE(c.leader().size() == 3);
  CHECK(c.status(c.leader()).token > token);
  for (auto const* const l : {"a", "b", "c"}) CHECK(c.status(l).leader == c.leader());
}

TEST_CASE("election, raise: not beyond the last term, and not where nothing is kept") {
  raft_cluster c;
  c.form({"a", "b", "c"});
  c.add("o", false);
  c.start("o");
  c.pass(1s);
  c.on("a", raft::raise{1, raft::token_of(limits.term_max, 0)});
  CHECK(c.reply("a", 1) == raft::result(raft::failure::too_many));
  c.on("o", raft::raise{2, 1});
  CHECK(c.reply("o", 2) == raft::result(raft::failure::not_voter));
  c.on("a", raft::raise{3, raft::token_of(limits.term_max - 1, 0)});
  c.pass(1s);
  CHECK(c.reply("a", 3) == raft::result(raft::done{}));
}

} // namespace raft_trust_test
