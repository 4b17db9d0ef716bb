// The evidence on which automatic voters form a cluster, and the tokens of two clusters.
#include "raft/roll_call.hpp"
#include "unit/raft_cluster.hpp"

#include <doctest/doctest.h>

namespace remora::raft_founding_test {

using namespace std::chrono_literals;
using enum raft::inquiry_outcome;
using contact = raft::roll_call::contact;

namespace {

struct one_vm {
  raft::roll_call roll;
  base::time_point now = base::time_point{} + 1h;
  std::optional<raft::inquiry> asked;

  explicit one_vm(contact how = contact::none) {
    roll.set_nodes({{"a@h", how}});
    asked = roll.begin_rounds(1s, now).at(0);
  }
  // Returns the node that is asked next.
  std::string answer(raft::inquiry_outcome outcome, std::string text = {}) {
    asked = roll.answered({asked.value_or(raft::inquiry{}).id, outcome, std::move(text)}, now);
    return asked ? asked->node : "";
  }
  void answer(raft::inquiry_answer a) {
    a.id = asked.value_or(raft::inquiry{}).id;
    asked = roll.answered(a, now);
  }
  // Returns how long epmd has to know neither the VM nor its companion.
  base::duration time_to_confirm() {
    auto const from = now;
    for (; now < from + 1min; now += 100ms) {
      for (auto const& one : roll.begin_rounds(1s, now)) asked = one;
      while (asked) answer(not_running);
      if (unaccounted().empty() && roll.find_unconfirmed().empty()) break;
    }
    return now - from;
  }
  std::string unaccounted() const { return roll.find_unaccounted(now); }
};

// Two nodes of three, which do not see each other.
struct two_sides : test::raft_cluster {
  explicit two_sides(raft::limits const& l = {}) {
    limits = l;
    o.cluster_size = 3;
    for (auto const* const letter : {"a", "b"}) add(letter);
    cut("a", "b", false);
    for (auto const* const letter : {"a", "b"}) {
      start(letter);
      on(letter, raft::seen{.unix_ms = 1'800'000'000'000});
      on(letter, raft::campaign{1, "job"});
    }
  }
  std::uint64_t last_token(std::string const& letter) {
    auto won = told<raft::name_won>(letter);
    std::erase_if(won, [](auto const& one) { return one.name != "job"; });
    return won.back().token;
  }
  bool holds(std::string const& letter) { return at(letter).core->name_lease_left(1, now) > 0ns; }
};

} // namespace

TEST_CASE("roll call: a node does not run only if neither its companion nor its VM does") {
  one_vm v;
  CHECK(v.asked.value_or(raft::inquiry{}).node == "a_remora@h");
  CHECK(v.answer(not_running) == "a@h");
  CHECK(v.unaccounted() == "a@h has not answered yet");
  CHECK(v.answer(not_running).empty());
  CHECK(v.unaccounted().empty());
}

TEST_CASE("roll call: a node that epmd does not know gets the time to register again") {
  one_vm unknown;
  CHECK(unknown.time_to_confirm() == 2500ms);
  unknown.now += 1h;
  CHECK(unknown.time_to_confirm() == 2500ms);

  one_vm vanished;
  vanished.answer(failed, "bad_cookie");
  vanished.now += 1s;
  CHECK(vanished.time_to_confirm() == 5s);

  one_vm registered_before_its_companion;
  registered_before_its_companion.answer(not_running);
  registered_before_its_companion.answer(in_no_cluster);
  CHECK(!registered_before_its_companion.roll.find_unconfirmed().empty());
}

TEST_CASE("election: no cluster is formed on a provisional list") {
  test::raft_cluster c;
  c.o.cluster_size = 1;
  c.add("a");
  c.start("a");
  for (bool const is_provisional : {true, false}) {
    c.on("a", raft::seen{.unix_ms = 1'800'000'000'000, .lists_all = true, .is_provisional = is_provisional});
    c.pass(5s);
    CHECK(c.leader().empty() == is_provisional);
  }
}

TEST_CASE("roll call: a VM's answer does not count for its companion") {
  one_vm v(contact::connected);
  CHECK(v.answer(failed, "unreachable") == "a@h");
  CHECK(v.answer(has_companion, "other@h") == "other@h");
  CHECK(v.answer(failed, "unreachable").empty());
  CHECK(v.unaccounted() == "a@h cannot be asked (unreachable)");
}

TEST_CASE("roll call: an absent node is no evidence while its host runs a companion of another name") {
  for (bool const also_runs_here : {false, true}) {
    one_vm v;
    v.answer(not_running);
    v.answer({.outcome = not_running, .neighbours = {{"old_remora@h", also_runs_here}}});
    CHECK(v.unaccounted().empty() == also_runs_here);
    CHECK(v.roll.find_running().empty() == also_runs_here);
  }
}

TEST_CASE("roll call: a local VM that refuses counts only if a companion there is not asked") {
  for (bool const has_companion_there : {false, true}) {
    one_vm v;
    v.answer(not_running);
    raft::inquiry_answer refusal{.text = "bad_cookie", .is_running = true, .is_local_vm = true};
    if (has_companion_there) refusal.neighbours = {{"own@h", true}};
    v.answer(refusal);
    CHECK(v.unaccounted().empty() != has_companion_there);
  }
}

TEST_CASE("election: while a listed node is seen to run, recover is not offered, and must be forced") {
  for (auto answer : {raft::inquiry_answer{.text = "bad_cookie", .is_running = true},
                      raft::inquiry_answer{.outcome = in_cluster, .has_leader = true},
                      raft::inquiry_answer{.text = "timeout"}}) {
    test::raft_cluster c;
    c.o.cluster_size = 1;
    c.add("a");
    c.start("a");
    c.on("a", raft::seen{.unix_ms = 1'800'000'000'000, .listed = {"b@other"}, .lists_all = true});
    answer.id = c.at("a").inquiries.back().id;
    c.on("a", answer);
    bool const runs = answer.text != "timeout";
    CHECK((c.at("a").core->way_out().find("election recover") == std::string::npos) == runs);
    c.on("a", raft::recover{1});
    c.pass(1s);
    CHECK(c.leader().empty() == runs);
    c.on("a", raft::recover{.id = 2, .is_forced = true});
    c.pass(1s);
    CHECK(!c.leader().empty());
  }
}

TEST_CASE("election: a new cluster's wait for earlier leases runs while it forms") {
  test::raft_cluster c;
  c.o = {.cluster_size = 1};
  c.add("a");
  c.start("a");
  c.on("a", raft::seen{.unix_ms = 1'800'000'000'000, .lists_all = true});
  c.on("a", raft::campaign{1, "job"});
  c.pass(2s);
  CHECK(c.told<raft::name_won>("a").empty());
  c.pass(500ms);
  CHECK(c.told<raft::name_won>("a").size() == 1);
}

TEST_CASE("election: a cluster without a predecessor waits only for the clock's next terms") {
  test::raft_cluster c;
  c.o = {.cluster_size = 1, .has_no_predecessor = true};
  c.add("a");
  c.start("a");
  c.on("a", raft::seen{.unix_ms = 1'800'000'000'000, .lists_all = true});
  c.on("a", raft::campaign{1, "job"});
  c.on("a", raft::campaign{2, std::string(raft::shard_prefix) + "rooms/1/0"});
  c.pass(199ms);
  CHECK(c.told<raft::name_won>("a").empty());
  c.pass(200ms);
  CHECK(c.told<raft::name_won>("a").size() == 2);
}

TEST_CASE("election: a new cluster waits a whole name lease after the last node that stood against it") {
  for (auto opposed_for = 5000ms; opposed_for < 6s; opposed_for += 100ms) {
    CAPTURE(opposed_for.count());
    test::raft_cluster c;
    c.o = {.cluster_size = 1};
    c.add("a");
    c.start("a");
    c.on("a", raft::campaign{1, "job"});
    raft::seen seen{.unix_ms = 1'800'000'000'000, .lists_all = true};
    seen.unaccounted = "b@h cannot be asked";
    c.on("a", seen);
    c.pass(opposed_for);
    seen.unaccounted.clear();
    c.on("a", seen);
    c.pass(c.o.name_lease);
    CHECK(c.told<raft::name_won>("a").empty());
    c.pass(500ms);
    CHECK(c.told<raft::name_won>("a").size() == 1);
  }
}

TEST_CASE("election: a cluster forms although discovery fails in every other second") {
  test::raft_cluster c;
  c.o = {.cluster_size = 1};
  c.add("a");
  c.start("a");
  for (base::duration time{}; time < 10s; time += raft::survey_period) {
    raft::seen seen{.unix_ms = 1'800'000'000'000, .lists_all = true};
    if (time % 2s < 1s) seen.unaccounted = "discovery has failed";
    c.on("a", seen);
    c.pass(raft::survey_period);
  }
  CHECK(c.leader() == "a@h");
}

TEST_CASE("election: the founder's successor waits a whole loan after the last node that stood against it") {
  for (auto survey_gap = 200ms; survey_gap < 2s; survey_gap += 200ms) {
    CAPTURE(survey_gap.count());
    test::raft_cluster c;
    c.o = {.cluster_size = 3};
    raft::seen const unopposed{
        .nodes = {"a@h", "b@h", "c@h"}, .unix_ms = 1'800'000'000'000, .lists_all = true};
    auto opposed = unopposed;
    opposed.unaccounted = "d@h cannot be asked";
    for (auto const* const letter : {"a", "b", "c"}) c.add(letter);
    for (auto const* const letter : {"a", "b", "c"}) c.start(letter);
    c.pass(5s);
    for (auto const* const letter : {"a", "b", "c"}) c.on(letter, opposed);
    c.on("b", raft::campaign{1, fmt::format("{}rooms/0", raft::shard_prefix)});
    c.pass(survey_gap);
    auto const loans_end = c.now + raft::shard_loan;
    c.on("a", unopposed);
    c.pass(700ms);
    for (auto const* const letter : {"b", "c"}) c.on(letter, unopposed);
    while (c.told<raft::configured>("c").empty() && c.now < loans_end) c.pass(1ms);
    c.kill("a");
    c.pass(loans_end - c.now);
    CHECK(c.told<raft::name_won>("b").empty());
    c.pass(10s);
    CHECK(c.told<raft::name_won>("b").size() == 1);
  }
}

TEST_CASE("election: a node does not accept a cluster again that it has given up") {
  test::raft_cluster c;
  c.o.cluster_size = 3;
  for (auto const* const letter : {"a", "b"}) {
    c.add(letter);
    c.start(letter);
  }
  c.pass(100ms);
  auto const accepts = [&](std::uint64_t cluster) {
    raft::configuration const config{cluster, 5, 1, {{"a@h", 1}, {"b@h", 2}, {"c@h", 3}}};
    c.deliver("b", "a", raft::wire::accept{{1, "b@h"}, config}, 0);
    c.pass(100ms);
    return c.at("a").disk.value_or(raft::durable{}).accepted_config.cluster == cluster;
  };
  CHECK(accepts(7));
  c.pass(1min);
  c.on("a", raft::seen{.unix_ms = 1'800'000'000'000});
  c.pass(100ms);
  CHECK_FALSE(accepts(7));
  CHECK(accepts(8));
}

TEST_CASE("roll call: an answer expires, and a lost connection voids it") {
  one_vm v;
  v.answer(in_no_cluster);
  CHECK(v.roll.begin_rounds(1s, v.now).empty());
  v.now += 2s;
  CHECK(v.unaccounted().empty());
  CHECK(v.roll.find_unaccounted(v.now + 1s) == "a@h has not answered yet");
  v.asked = v.roll.begin_rounds(1s, v.now).at(0);
  v.roll.doubt("a_remora@h");
  v.answer(in_no_cluster);
  CHECK(v.unaccounted() == "a@h has not answered yet");
}

TEST_CASE("roll call: the inquiries in flight are limited") {
  std::map<std::string, contact> nodes;
  for (std::size_t i = 0; i <= raft::roll_call::inquiries_max; ++i)
    nodes[fmt::format("n{}@h", i)] = contact::none;
  raft::roll_call roll;
  roll.set_nodes(nodes);
  auto const first = roll.begin_rounds(1s, {});
  CHECK(first.size() == raft::roll_call::inquiries_max);
  CHECK(roll.begin_rounds(1s, {}).empty());
  roll.answered({first.front().id, in_no_cluster}, {});
  CHECK(roll.begin_rounds(1s, {}).size() == 1);
}

TEST_CASE("election: recover on both sides gives different tokens, and the survivor's is above both") {
  two_sides c;
  for (auto const* const letter : {"a", "b"}) c.on(letter, raft::recover{1});
  c.pass(2s);
  REQUIRE(c.holds("a"));
  REQUIRE(c.holds("b"));
  REQUIRE(c.status("a").term == c.status("b").term);
  CHECK(c.status("a").token != c.status("b").token);
  CHECK(c.last_token("a") != c.last_token("b"));
  auto const highest = std::max(c.last_token("a"), c.last_token("b"));
  c.heal("a", "b");
  c.pass(3s);
  REQUIRE(c.holds("a") != c.holds("b"));
  CHECK(c.last_token(c.holds("a") ? "a" : "b") > highest);
}

TEST_CASE("election: a holder loses a token that is below those of a cluster that joins") {
  two_sides c({.name_tokens_max = 4});
  c.on("a", raft::recover{1});
  c.pass(1s);
  c.on("b", raft::recover{1});
  c.pass(1s);
  auto const highest = c.last_token("b");
  auto const kept = c.last_token("a");
  // A leader that runs out of tokens begins a new term, and holders keep theirs through that.
  for (std::uint64_t owner = 2; owner < 200 && c.status("a").term < raft::term_of(highest) + 5; ++owner) {
    c.on("a", raft::campaign{owner, "other " + std::to_string(owner)});
    c.pass(100ms);
  }
  REQUIRE(c.status("a").term > raft::term_of(highest));
  REQUIRE((kept < highest && c.holds("a") && c.last_token("a") == kept));
  c.heal("a", "b");
  c.pass(3s);
  REQUIRE(c.holds("a") != c.holds("b"));
  CHECK(c.last_token(c.holds("a") ? "a" : "b") > highest);
}

} // namespace remora::raft_founding_test
