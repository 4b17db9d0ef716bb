// The rules of cnode/doc/scope_protocol.md, one by one: who gets `yes`, what a cut changes, and who gives way.
#include "unit/scope_cluster.hpp"

namespace scope_names_test {

using namespace remora;
using namespace std::chrono_literals;
using test::lines;
using cluster = test::scope_cluster;

TEST_CASE("scope: a companion that is alone answers at once") {
  cluster c({"a"});
  c.claim("a", "k", 1, "blue");
  CHECK(c.take("a") == lines{"name k: a1 blue", "1 ok"});
  c.claim("a", "k", 2);
  CHECK(c.take("a") == lines{"2 taken by a1"});
}

TEST_CASE("scope: a name is confirmed when all have judged it, and no reader sees it before") {
  cluster c({"a", "b", "c"});
  c.claim("a", "k", 1);
  c.tick("a");
  c.deliver_all("a", "b");
  c.deliver_all("a", "c");
  c.deliver_all("b", "a");
  CHECK(c.take("a") == lines{});
  CHECK(c.take("b") == lines{});
  c.deliver_all("c", "a");
  CHECK(c.take("a") == lines{"name k: a1", "1 ok"});
  c.run();
  CHECK(c.take("b") == lines{"name k: a1"});
  CHECK(c.take("c") == lines{"name k: a1"});
}

TEST_CASE("scope: of two that ask at the same time the earlier one gets it") {
  cluster c({"a", "b"});
  c.claim("b", "k", 1);
  c.now += 1ms;
  c.claim("a", "k", 2);
  c.run();
  CHECK(c.take("b") == lines{"name k: b1", "1 ok"});
  CHECK(c.take("a") == lines{"2 taken by b1", "name k: b1"});
}

TEST_CASE("scope: at the same microsecond the owner's name decides") {
  cluster c({"a", "b", "c"});
  c.claim("c", "k", 1);
  c.claim("b", "k", 2);
  c.claim("a", "k", 3);
  c.run();
  CHECK(c.take("a") == lines{"name k: a3", "3 ok"});
  CHECK(c.take("b") == lines{"2 taken by a3", "name k: a3"});
  CHECK(c.take("c") == lines{"1 taken by a3", "name k: a3"});
}

TEST_CASE("scope: who knows another's claim says no at once") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.tick("a");
  c.deliver_all("a", "b");
  c.claim("b", "k", 2);
  CHECK(c.take("b") == lines{"2 taken by a1"});
}

TEST_CASE("scope: an eventual name is answered at once, and a claim under way gives up for it") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.now += 1ms;
  c.write("b", "k", 2);
  CHECK(c.take("b") == lines{"name k: b2", "2 ok"});
  c.run();
  CHECK(c.take("a") == lines{"name k: b2", "1 taken by b2"});
  CHECK(c.take("b") == lines{});
}

TEST_CASE("scope: two eventual ones meet, and the policy decides") {
  for (auto const policy : {scope::policy::keep_first, scope::policy::keep_last}) {
    cluster c({"a", "b", "c"}, {.conflict = policy});
    c.write("a", "k", 1);
    c.now += 1ms;
    c.write("b", "k", 2);
    c.run();
    bool const first = policy == scope::policy::keep_first;
    CHECK(c.take("a") == (first ? lines{"name k: a1", "1 ok"}
                                : lines{"name k: a1", "1 ok", "name k: b2", "lost k: a1 to b2"}));
    CHECK(c.take("b") == (first ? lines{"name k: b2", "2 ok", "name k: a1", "lost k: b2 to a1"}
                                : lines{"name k: b2", "2 ok"}));
    for (auto const* const n : {"a", "b", "c"}) CHECK(c.holder(n, "k") == (first ? "a1" : "b2"));
  }
}

TEST_CASE("scope: metadata change in place") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1, "blue");
  c.run();
  c.take("b");
  c.claim("a", "k", 1, "red");
  c.run();
  CHECK(c.take("b") == lines{"name k: a1 red"});
  c.claim("a", "k", 1, "red"); // the same again is no event
  c.run();
  CHECK(c.take("b") == lines{});
}

TEST_CASE("scope: a name goes from one process to another, and nobody sees it free") {
  cluster c({"a", "b"});
  c.move("a", "k", 1, 2);
  CHECK(c.take("a") == lines{"1 not_there"});
  c.claim("a", "k", 1, "blue");
  c.run();
  c.take("a");
  c.take("b");
  c.move("a", "k", 3, 2);
  c.move("b", "k", 1, 2);
  c.move("a", "k", 1, 2);
  c.on("a", scope::ended{cluster::pid("a", 1)});
  c.run();
  CHECK(c.take("a") == lines{"3 taken by a1", "name k: a2", "5 ok"});
  CHECK(c.take("b") == lines{"4 taken by a1", "name k: a2"});
  c.on("a", scope::ended{cluster::pid("a", 2)});
  c.run();
  CHECK(c.take("b") == lines{"no name k: a2 ended"});
}

TEST_CASE("scope: a name that was moved is as old as before") {
  cluster c({"a", "b"});
  c.cut("a", "b");
  c.claim("a", "k", 1);
  c.now += 1ms;
  c.claim("b", "k", 2);
  c.now += 1ms;
  c.move("a", "k", 1, 3);
  c.run();
  c.connect("a", "b");
  c.run();
  for (auto const* const n : {"a", "b"}) CHECK(c.holder(n, "k") == "a3");
}

TEST_CASE("scope: of two with a token the greater one has the name, whatever the policy and the clocks say") {
  for (auto const policy : {scope::policy::keep_first, scope::policy::keep_last}) {
    cluster c({"a", "b", "c"}, {.conflict = policy});
    c.fence("a", "k", 1, 7);
    c.run();
    for (auto const* const n : {"a", "b", "c"}) c.take(n);
    c.fence("b", "k", 2, 7);
    c.fence("a", "k", 3, 9); // of the same owner: it drops the name first
    CHECK(c.take("a") == lines{"3 taken by a1"});
    CHECK(c.take("b") == lines{"2 taken by a1"});
    c.fence("b", "k", 2, 8);
    c.run();
    CHECK(c.take("b") == lines{"name k: b2", "4 ok"});
    CHECK(c.take("a") == lines{"name k: b2", "lost k: a1 to b2"});
    CHECK(c.take("c") == lines{"name k: b2"});
    c.move("b", "k", 2, 4);
    CHECK(c.take("b") == lines{"5 fenced"});
    c.claim("c", "k", 5);
    CHECK(c.take("c") == lines{"6 taken by b2"});
  }
}

TEST_CASE("scope: a token takes a name from claims, and not from a holder without one") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.claim("b", "l", 2);
  c.fence("b", "k", 2, 7);
  c.fence("b", "l", 3, 8);
  c.run();
  CHECK(c.take("a") == lines{"name k: b2", "name l: b3", "1 taken by b2"});
  CHECK(c.take("b") == lines{"name k: b2", "3 ok", "2 taken by b3", "name l: b3", "4 ok"});
  c.claim("a", "m", 1);
  c.run();
  c.fence("b", "m", 2, 9);
  c.fence("a", "m", 3, 9);
  CHECK(c.take("b").back() == "6 taken by a1");
  CHECK(c.take("a").back() == "7 taken by a1");
  c.fence("a", "m", 1, 9); // the holder itself may get one
  CHECK(scope::is_fenced(c.at("a").find(cluster::term("m"))->stamp));
  c.claim("a", "new", 4); // its stamp is a time, as before
  c.run();
  CHECK(!scope::is_fenced(c.at("a").find(cluster::term("new"))->stamp));
}

TEST_CASE("scope: a name is free when it is dropped, and when its process ends") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.claim("a", "l", 1);
  c.join("a", "g", 1);
  c.run();
  c.take("a");
  c.take("b");
  c.drop("a", "k");
  c.run();
  CHECK(c.take("a") == lines{"no name k: a1 dropped", "4 ok"});
  CHECK(c.take("b") == lines{"no name k: a1 dropped"});
  c.on("a", scope::ended{cluster::pid("a", 1)});
  c.run();
  CHECK(c.take("b") == lines{"no member of g: a1 ended", "no name l: a1 ended"});
  c.drop("a", "l");
  CHECK(c.take("a").back() == "5 not_there");
  c.claim("b", "l", 2);
  c.run();
  CHECK(c.holder("a", "l") == "b2");
}

TEST_CASE("scope: a process that ends while it waits has no name") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.on("a", scope::ended{cluster::pid("a", 1)});
  c.run();
  CHECK(c.take("a") == lines{"1 withdrawn"});
  CHECK(c.take("b") == lines{});
}

TEST_CASE("scope: members of a group, with metadata") {
  cluster c({"a", "b"});
  c.join("a", "{room,1}", 1, "ann");
  c.join("b", "{room,1}", 1, "ben");
  c.join("b", "{room,1}", 2);
  c.run();
  CHECK(c.members("a", "{room,1}") == "a1 b1 b2");
  CHECK(c.members("b", "{room,1}") == "a1 b1 b2");
  c.take("a");
  c.join("b", "{room,1}", 1, "bob");
  c.leave("b", "{room,1}", 2);
  c.run();
  CHECK(c.take("a") == lines{"member of {room,1}: b1 bob", "no member of {room,1}: b2 dropped"});
}

TEST_CASE("scope: an operation goes at once, and many are gathered") {
  cluster c({"a", "b"});
  c.keeps_sent = true;
  auto const sent = [&] { return std::exchange(c.sent, {}).size(); };
  c.write("a", "k", 1);
  c.tick("a");
  c.write("a", "l", 1);
  c.tick("a");
  CHECK(sent() == 2);
  for (int i = 0; i < 20; ++i) c.write("a", fmt::format("{{k,{}}}", i), 1);
  c.tick("a");
  c.write("a", "m", 1);
  c.tick("a");
  CHECK(sent() == 1);
  c.now += 1ms;
  c.tick("a");
  CHECK(sent() == 1);
}

// ---- connections

TEST_CASE("scope: a short cut has no events but its marks, and costs a few bytes") {
  cluster c({"a", "b"});
  for (int i = 0; i < 1'000; ++i) c.claim("a", fmt::format("{{k,{}}}", i), 1);
  c.run();
  c.take("b");
  c.cut("a", "b");
  CHECK(c.take("b") == lines{"unreachable a@h"});
  CHECK(c.holder("b", "{k,7}") == "a1?");
  c.claim("b", "{k,7}", 9);
  CHECK(c.take("b") == lines{"1001 taken by a1"});
  c.pass(1s);
  c.bytes = 0;
  c.connect("a", "b");
  c.run();
  CHECK(c.take("b") == lines{"reachable a@h"});
  CHECK(c.bytes < 1'024);
}

TEST_CASE("scope: what happened during a cut comes behind it") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.claim("a", "l", 1);
  c.run();
  c.take("b");
  c.cut("a", "b");
  c.drop("a", "k");
  c.claim("a", "m", 2);
  c.connect("a", "b");
  c.run();
  CHECK(c.take("b") == lines{"unreachable a@h", "reachable a@h", "no name k: a1 dropped", "name m: a2"});
}

TEST_CASE("scope: behind grace the entries go, at once if membership is sure and the VM is gone") {
  for (bool const sure : {false, true}) {
    cluster c({"a", "b"});
    c.claim("a", "k", 1);
    c.run();
    c.take("b");
    c.end("a");
    if (sure) c.on("b", scope::peer_dead{etf::atom("a@h")});
    c.run();
    CHECK(c.holder("b", "k") == (sure ? "-" : "a1?"));
    c.pass(4s);
    CHECK(c.holder("b", "k") == (sure ? "-" : "a1?"));
    c.pass(2s);
    CHECK(c.take("b") == lines{"unreachable a@h", "no name k: a1 gone", "reachable a@h"});
    c.claim("b", "k", 2);
    CHECK(c.take("b") == lines{"name k: b2", "2 ok"});
  }
}

TEST_CASE("scope: the entries of a dead VM go although its companion lives, and return with the VM") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.claim("a", "other", 3);
  c.run();
  c.on("a", scope::vm_beat{});
  c.on("b", scope::vm_verdict{etf::atom("va@h"), true});
  c.pass(1min);
  CHECK(c.holder("b", "k") == "-");
  c.cut("a", "b");
  c.connect("a", "b");
  c.pass(1min);
  CHECK(c.holder("b", "other") == "-");
  CHECK(c.at("b").out_of_sync(c.now).empty());
  c.take("b");
  c.claim("b", "k", 2);
  c.pass(2s);
  CHECK(c.holder("b", "k") == "b2");
  c.on("b", scope::vm_verdict{etf::atom("va@h"), false});
  c.pass(1s);
  for (auto const* const node : {"a", "b"}) {
    CHECK(c.holder(node, "other") == "a3");
    CHECK(c.holder(node, "k") == "b2");
  }
}

namespace {

void beat_for(cluster& c, base::duration time, std::initializer_list<char const*> nodes) {
  for (auto const end = c.now + time; c.now < end; c.pass(500ms))
    for (auto const* const node : nodes) c.on(node, scope::vm_beat{});
}

// The VM of "a" holds two names, and so does its replay.
void replay(cluster& c) {
  c.on("a", scope::vm_gone{}); // The host begins each replay like this.
  c.on("a", scope::vm_here{etf::atom("va@h"), 1});
  for (auto const* const key : {"k", "other"})
    c.on("a", scope::restore{.key = cluster::term(key),
                             .who = cluster::pid("a", 1),
                             .metadata = cluster::term("[]"),
                             .stamp = 1'000'000});
  c.on("a", scope::restored{});
  c.run();
}

cluster with_a_running_vm(scope::policy policy) {
  cluster c({"a", "b", "c"}, {.conflict = policy, .grace = 0s}, {.sweep_places_max = 1});
  replay(c);
  beat_for(c, 2s, {"a", "b"});
  return c;
}

void check_that_only_the_free_name_returned(cluster& c) {
  beat_for(c, 2s, {"a", "b"});
  for (auto const* const node : {"a", "b", "c"}) {
    CHECK(c.holder(node, "k") == "b2");
    CHECK(c.holder(node, "other") == "a1");
  }
  CHECK(std::ranges::count(c.take("a"), "lost k: a1 to b2") == 1);
}

} // namespace

TEST_CASE("scope: a name that was released because its VM hung returns only if it is free") {
  for (auto const policy : {scope::policy::keep_first, scope::policy::keep_last}) {
    CAPTURE(policy);
    auto const verdict = [](cluster& c, bool dead) {
      for (auto const* const node : {"b", "c"}) c.on(node, scope::vm_verdict{etf::atom("va@h"), dead});
      c.run();
    };
    auto const take = [](cluster& c) {
      c.claim("b", "k", 2);
      beat_for(c, 2s, {"b"});
      REQUIRE(c.holder("b", "k") == "b2");
    };
    for (auto const hang : {0min, 10min}) { // The verdict ends while the VM still hangs.
      auto c = with_a_running_vm(policy);
      verdict(c, true);
      beat_for(c, hang, {"b"});
      take(c);
      verdict(c, false);
      check_that_only_the_free_name_returned(c);
    }
    { // The name is taken after the VM has resumed, but before the others know.
      auto c = with_a_running_vm(policy);
      beat_for(c, 2s, {"b"});
      verdict(c, true);
      beat_for(c, 2s, {"a", "b"});
      c.write("b", "k", 2);
      verdict(c, false);
      check_that_only_the_free_name_returned(c);
    }
    { // The name was registered between two hangs.
      auto c = with_a_running_vm(policy);
      c.drop("a", "k");
      beat_for(c, 2s, {"b"});
      verdict(c, true);
      verdict(c, false);
      beat_for(c, 2s, {"a", "b"});
      c.write("a", "k", 1);
      beat_for(c, 2s, {"b"});
      verdict(c, true);
      take(c);
      verdict(c, false);
      check_that_only_the_free_name_returned(c);
    }
    { // The whole host hangs, and reconnects long after it has resumed.
      auto c = with_a_running_vm(policy);
      for (auto const* const node : {"b", "c"}) c.cut("a", node);
      beat_for(c, 10s, {"b"});
      take(c);
      beat_for(c, 5min, {"a", "b"});
      for (auto const* const node : {"b", "c"}) c.connect("a", node);
      check_that_only_the_free_name_returned(c);
    }
    for (bool const new_companion : {false, true}) { // The companion loses the VM, which replays later.
      auto c = with_a_running_vm(policy);
      if (new_companion)
        c.end("a");
      else
        c.on("a", scope::vm_gone{});
      beat_for(c, 10s, {"b"});
      take(c);
      if (new_companion) {
        c.start("a", true);
        for (auto const* const node : {"b", "c"}) c.connect("a", node);
      }
      c.on("a", scope::vm_here{etf::atom("va@h"), 1});
      c.on("a", scope::vm_beat{.resumed = new_companion});
      c.run();
      replay(c);
      check_that_only_the_free_name_returned(c);
    }
  }
}

TEST_CASE("scope: a hang that released nothing does not decide a later partition") {
  for (auto const& [hang, calm] : {std::pair(1s, 10s), std::pair(20s, 200s)}) {
    auto c = with_a_running_vm(scope::policy::keep_first);
    beat_for(c, hang, {"b"});
    beat_for(c, calm, {"a", "b"});
    for (auto const* const node : {"b", "c"}) c.cut("a", node);
    beat_for(c, 6s, {"a", "b"});
    c.write("b", "k", 2);
    for (auto const* const node : {"b", "c"}) c.connect("a", node);
    beat_for(c, 2s, {"a", "b"});
    for (auto const* const node : {"a", "b", "c"}) CHECK(c.holder(node, "k") == "a1");
  }
}

TEST_CASE("scope: one that stops in order is gone at once") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.run();
  c.take("b");
  c.on("a", scope::stop{});
  c.run();
  CHECK(c.take("b") == lines{"no name k: a1 gone"});
}

TEST_CASE("scope: two sides of a cut take one name; the later one gives way, once") {
  cluster c({"a", "b", "c"});
  c.cut("a", "b");
  c.cut("a", "c");
  c.claim("a", "k", 1);
  c.now += 1ms;
  c.claim("b", "k", 2);
  c.run();
  CHECK(c.holder("c", "k") == "b2");
  for (auto const* const n : {"a", "b", "c"}) c.take(n);
  c.connect("a", "c");
  c.run();
  CHECK(c.take("c") == lines{"name k: a1"}); // which has no part in it
  c.connect("a", "b");
  c.run();
  CHECK(c.take("b") == lines{"name k: a1", "lost k: b2 to a1"});
  CHECK(c.take("a") == lines{});
  CHECK(c.take("c") == lines{});
}

TEST_CASE("scope: a name that was taken and dropped during the cut ends nobody") {
  cluster c({"a", "b"});
  c.cut("a", "b");
  c.claim("a", "k", 1);
  c.now += 1ms;
  c.claim("b", "k", 2);
  c.drop("a", "k");
  c.run();
  c.take("b");
  c.connect("a", "b");
  c.run();
  auto const heard = c.take("b");
  CHECK(std::find(heard.begin(), heard.end(), "lost k: b2 to a1") == heard.end());
  CHECK(c.holder("a", "k") == "b2");
  CHECK(c.holder("b", "k") == "b2");
}

TEST_CASE("scope: who sees both sides objects for the holder") {
  cluster c({"a", "b", "c"}); // a and c do not see each other
  c.cut("a", "c");
  c.pass(6s);
  c.claim("a", "k", 1);
  c.run();
  c.claim("c", "k", 2);
  c.run();
  CHECK(c.take("c").back() == "2 taken by a1");
  // An owner that one hears objects for itself: here a has dropped the name, and b has not heard of it yet.
  cluster d({"a", "b", "c"});
  d.claim("a", "k", 1);
  d.run();
  d.deaf.insert({"a", "b"});
  d.drop("a", "k");
  d.run();
  CHECK(d.holder("b", "k") == "a1");
  d.claim("c", "k", 2);
  d.run();
  CHECK(d.holder("c", "k") == "c2");
}

TEST_CASE("scope: one that says nothing is passed over after claim_wait, and waits for the others itself") {
  cluster c({"a", "b"});
  c.deaf = {{"a", "b"}, {"b", "a"}};
  c.claim("b", "k", 2);
  c.now += 1ms;
  c.claim("a", "k", 1);
  // b hangs: its own time stands still.
  for (auto const end = c.now + 1'200ms; c.now < end; c.now += 10ms) c.tick("a");
  CHECK(c.take("a") == lines{});
  for (auto const end = c.now + 100ms; c.now < end; c.now += 10ms) c.tick("a");
  CHECK(c.take("a") == lines{"name k: a1", "2 ok"});
  CHECK(c.at("a").figures().passed_over == 1);
  c.deaf.clear();
  c.deliver_all("a", "b");
  c.run();
  CHECK(c.take("b") == lines{"name k: a1", "1 taken by a1"});
  CHECK(c.holder("a", "k") == "a1");
}

TEST_CASE("scope: an objection that is lost with the connection is made again") {
  cluster c({"a", "b"});
  c.claim("b", "k", 1);
  c.tick("b");
  c.claim("a", "k", 2); // a has not heard of it
  c.tick("a");
  c.deliver_all("a", "b"); // b objects, and the connection breaks
  c.cut("a", "b");
  c.connect("a", "b");
  c.run();
  auto const at_a = c.holder("a", "k");
  CHECK(at_a == c.holder("b", "k"));
  CHECK(at_a != "-");
}

// ---- restarts

TEST_CASE("scope: a companion that is started again and told the same changes nothing at others") {
  cluster c({"a", "b"});
  for (int i = 0; i < 1'000; ++i) c.claim("a", fmt::format("{{k,{}}}", i), 1, "blue");
  c.join("a", "g", 1);
  c.run();
  std::vector<scope::restore> had;
  c.at("a").each([&](auto const& f) {
    had.push_back({.kind = f.kind,
                   .key = etf::term(f.key),
                   .who = f.who,
                   .metadata = etf::term(f.metadata),
                   .stamp = f.stamp});
  });
  c.take("b");
  c.end("a");
  c.start("a", true);
  c.connect("a", "b");
  c.run();
  CHECK(c.take("b") == lines{"unreachable a@h"});
  c.claim("a", "other", 1); // not before all is restored
  CHECK(c.take("a").back() == "1002 busy");
  for (auto const& one : had) c.on("a", one);
  c.bytes = 0;
  c.on("a", scope::restored{});
  c.run();
  CHECK(c.take("b") == lines{"reachable a@h"});
  CHECK(c.bytes < 4'096);
}

TEST_CASE("scope: a peer that never answers is asked with backoff, and one that has answered is not") {
  cluster c({"a"});
  c.start("b");
  c.keeps_sent = true;
  auto const requests_of_a = [&] {
    return std::ranges::count_if(c.sent, [](auto const& one) {
      return one.first.first == "a" && etf::print(one.second).find("{have,") != std::string::npos;
    });
  };
  c.deaf.insert({"a", "b"});
  c.connect("a", "b");
  c.pass(70s);
  CHECK(requests_of_a() == 8); // At 0, 0.5, 1.5, 3.5, 7.5, 15.5, 31.5 and 61.5 s.
  c.deaf.clear();
  c.pass(70s);
  CHECK(requests_of_a() == 8);
  CHECK(c.at("a").follows(etf::atom("b@h")) == c.at("b").log_here());
}

TEST_CASE("scope: a companion that is connected before its scope begins again changes nothing at others") {
  for (auto const* const says : {"none", "noproc"}) {
    cluster c({"a", "b"});
    c.claim("a", "k", 1);
    c.run();
    auto const stamp = c.at("a").find(*etf::parse("k"))->stamp;
    c.take("b");
    c.end("a");
    c.on("b", scope::peer_up{etf::atom("a@h")});
    if (says == std::string_view("none"))
      c.on("b", scope::received{etf::atom("a@h"), *etf::parse("{remora_scope,s,none}")});
    else
      c.on("b", scope::peer_absent{etf::atom("a@h")});
    c.pass(4s);
    c.start("a", true);
    c.connect("a", "b");
    c.on("a", scope::restore{.kind = scope::kind::name,
                             .key = *etf::parse("k"),
                             .who = cluster::pid("a", 1),
                             .metadata = *etf::parse("[]"),
                             .stamp = stamp});
    c.on("a", scope::restored{});
    c.pass(10s);
    CHECK(c.take("b") == lines{"unreachable a@h", "reachable a@h"});
    CHECK(c.holder("b", "k") == "a1");
  }
}

TEST_CASE("scope: a VM that was cut off from its companion, and is back, is no event for others") {
  cluster c({"a", "b"});
  c.write("a", "k", 1);
  c.write("a", "l", 2);
  c.run();
  auto const stamp = c.at("a").find(cluster::term("k"))->stamp;
  c.deaf = {{"b", "a"}};
  c.claim("a", "m", 1);
  c.take("a");
  c.take("b");
  c.on("a", scope::vm_gone{});
  CHECK(c.take("a") == lines{"3 withdrawn"}); // nobody hears what would come of it
  c.deaf.clear();
  c.pass(4s);
  SUBCASE("it tells again what it has") {
    c.on("a", scope::vm_here{etf::atom("va@h"), 1});
    c.pass(4s);
    CHECK(c.take("b") == lines{});
    c.on("a", scope::restore{.kind = scope::kind::name,
                             .key = cluster::term("k"),
                             .who = cluster::pid("a", 1),
                             .metadata = cluster::term("[]"),
                             .stamp = stamp});
    c.on("a", scope::restored{});
    c.write("a", "l", 3); // a2 has ended meanwhile
    c.pass(10s);
    CHECK(c.take("b") == lines{"no name l: a2 ended", "name l: a3"});
    CHECK(c.holder("b", "k") == "a1");
  }
  SUBCASE("another VM is there") {
    c.on("a", scope::vm_here{etf::atom("va@h"), 2});
    c.write("a", "k", 3);
    CHECK(c.take("a").back() == "4 ok");
    c.run();
    CHECK(c.holder("b", "l") == "-");
  }
  SUBCASE("it is not back") {
    CHECK(c.take("b") == lines{});
    c.pass(2s);
    CHECK(c.take("b").size() == 2);
  }
}

TEST_CASE("scope: a VM that is back while what it had is taken away has the rest, and what it tells") {
  cluster c({"a", "b"}, {}, {.sweep_places_max = 2});
  for (std::uint32_t i = 1; i <= 9; ++i) c.write("a", fmt::format("k{}", i), i);
  c.run();
  c.on("a", scope::vm_gone{});
  c.now += 5s;
  c.on("a", scope::tick{});
  c.on("a", scope::vm_here{etf::atom("va@h"), 1});
  c.take("b");
  c.pass(1s);
  CHECK(c.take("b").size() == 2);
  for (std::uint32_t i = 1; i <= 8; ++i)
    c.on("a", scope::restore{.key = cluster::term(fmt::format("k{}", i)),
                             .who = cluster::pid("a", i),
                             .metadata = cluster::term("[]"),
                             .stamp = 1});
  c.on("a", scope::restored{});
  c.pass(1s);
  CHECK(c.holder("b", "k1") == "a1");
  CHECK(c.holder("b", "k8") == "a8");
  CHECK(c.holder("b", "k9") == "-"); // it was not told again
}

TEST_CASE("scope: a VM that ends before it has told all of it leaves a scope that can be used") {
  cluster c({"a", "b"});
  c.end("a");
  c.start("a", true);
  c.connect("a", "b");
  c.run();
  c.take("b");
  c.claim("b", "k", 1);
  c.pass(3s);
  CHECK(c.take("b").back() == "1 ok"); // a had its time
  c.claim("b", "l", 1);
  c.pass(100ms);
  CHECK(c.take("b").back() == "2 ok"); // and has it once, though it answers
  c.on("a", scope::vm_gone{});
  SUBCASE("for the next one") { c.on("a", scope::vm_here{etf::atom("va@h"), 2}); }
  SUBCASE("after a while") { c.pass(6s); }
  c.pass(100ms);
  c.take("a");
  c.claim("a", "m", 1);
  c.run();
  CHECK(c.take("a").back() == "3 ok");
}

TEST_CASE("scope: a scope that ends and begins again while this one is restored is followed") {
  cluster c({"a", "b"});
  c.end("a");
  c.start("a", true);
  c.connect("a", "b");
  c.run();
  c.on("b", scope::stop{});
  c.run();
  c.on("a", scope::restored{});
  c.run();
  c.start("b");
  c.on("b", scope::peer_up{etf::atom("a@h")});
  c.run();
  c.claim("b", "k", 1);
  c.run();
  CHECK(c.holder("a", "k") == "b1");
}

TEST_CASE("scope: what was not told again is gone, what is new is there") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.claim("a", "l", 1);
  c.run();
  c.take("b");
  c.end("a");
  c.start("a");
  c.claim("a", "m", 2);
  c.connect("a", "b");
  c.run();
  c.pass(1s);
  auto heard = c.take("b");
  std::sort(heard.begin(), heard.end());
  CHECK(heard == lines{"name m: a2", "no name k: a1 dropped", "no name l: a1 dropped", "reachable a@h",
                       "unreachable a@h"});
}

TEST_CASE("scope: one that is further behind than the ring compares buckets, and gets those that differ") {
  cluster c({"a", "b"}, {}, {.ring_operations_max = 64, .message_bytes_full = 256});
  for (int i = 0; i < 2'000; ++i) c.write("a", fmt::format("{{k,{}}}", i), 1);
  c.run();
  auto const compared = c.at("a").figures().compared;
  c.cut("a", "b");
  for (int i = 0; i < 100; ++i) c.drop("a", fmt::format("{{k,{}}}", i));
  c.write("a", "new", 1);
  c.take("b");
  c.connect("a", "b");
  c.run();
  CHECK(c.at("a").figures().compared == compared + 1);
  CHECK(c.take("b").size() == 1 + 100 + 1);
  CHECK(c.at("b").follows(etf::atom("a@h")) == c.at("a").log_here());
  CHECK(c.holder("b", "{k,7}") == "-");
  CHECK(c.holder("b", "{k,100}") == "a1");
}

TEST_CASE("scope: one that falls behind the ring while it waits for parts has all in the end") {
  cluster c({"a", "b"}, {}, {.ring_operations_max = 4, .message_bytes_full = 64});
  c.cut("a", "b");
  for (int i = 0; i < 10; ++i) c.write("a", fmt::format("{{k,{}}}", i), 1);
  c.connect("a", "b");
  c.deliver_all("b", "a");
  c.deliver_all("a", "b"); // b wants what differs
  for (int i = 0; i < 10; ++i) c.drop("a", fmt::format("{{k,{}}}", i));
  c.deliver_all("b", "a"); // which waits for these; then the log begins anew, and nothing differs
  c.run();
  CHECK(c.at("b").follows(etf::atom("a@h")) == c.at("a").log_here());
}

TEST_CASE("scope: a scope that begins late, or nowhere") {
  cluster c({"a", "b"});
  c.claim("a", "k", 1);
  c.run();
  c.cut("a", "b");
  c.on("b", scope::peer_up{etf::atom("a@h")}); // a has no such scope, as it says
  c.on("b", scope::received{etf::atom("a@h"), *etf::parse("{remora_scope,s,none}")});
  c.run();
  CHECK(c.holder("b", "k") == "a1?"); // it may have been started again, and be told of its scopes in a moment
  c.pass(5s);
  CHECK(c.holder("b", "k") == "-");
  c.take("b");
  c.claim("b", "k", 2); // and nobody waits for it
  CHECK(c.take("b") == lines{"name k: b2", "2 ok"});
}

} // namespace scope_names_test
