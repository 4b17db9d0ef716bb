// Which members count for readiness, in clusters of whole nodes in virtual time. A VM is a node without
// membership. test/beam/readiness_SUITE.erl has real ones.
#include "door/install.hpp"
#include "face/reading.hpp"
#include "face/report.hpp"
#include "face/verdict.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <map>
#include <set>

namespace face_counted_nodes_test {

using namespace remora;
using namespace remora::test;
using namespace std::chrono_literals;

namespace {

// A machine named x has the VM app@x and its companion. The verdicts are those of the machine a.
class cluster {
public:
  explicit cluster(std::vector<std::string> const& machines) {
    for (auto const& name : machines) start(name);
  }
  ~cluster() {
    for (auto& [name, one] : companions_) one.hosts.membership.stop();
  }
  cluster(cluster const&) = delete;
  cluster& operator=(cluster const&) = delete;

  void start(std::string const& machine) {
    add_node(vm_of(machine));
    swim::address at{.port = static_cast<std::uint16_t>(++last_port_)};
    at.ip[15] = 1;
    auto const name = companion_of(machine);
    auto& hosts = companions_.emplace(name, companion{add_node(name), at}).first->second.hosts;
    hosts.membership.set_outside(
        {.open = [at](auto const&) { return base::result<swim::address, std::string>(at); },
         .close = [] {},
         .send =
             [this, name](auto const& to, auto bytes) {
               sent_.push_back({name, to, std::string(bytes)});
             },
         .unix_ms = [this] { return 1'000 + w_.now().time_since_epoch() / 1ms; },
         .boot_id = [at] { return std::uint64_t{at.port}; }});
    REQUIRE_FALSE(hosts.membership.start({}).has_value());
    hosts.membership.app_here(vm_of(machine));
    pass(3s);
  }
  void start_plain(std::string const& node) {
    add_node(node);
    pass(3s);
  }
  void kill_node(std::string const& node) {
    running_.erase(node);
    companions_.erase(node);
    w_.kill(node);
  }
  void kill(std::string const& machine) {
    kill_node(vm_of(machine));
    kill_node(companion_of(machine));
  }
  void stop_without_drain(std::string const& machine) {
    companions_.at(companion_of(machine)).hosts.membership.stop();
    pass(100ms);
    kill(machine);
  }
  // The machine a gets the reports that the companion would send.
  void end(std::string const& machine, swim::condition how) {
    own().absences.hear(companion_of(machine), vm_of(machine), how);
    own().absences.hear(companion_of(machine), companion_of(machine), swim::condition::stopped);
    stop_without_drain(machine);
  }
  // The machines of this side keep their connections to each other.
  void partition(std::set<std::string> const& side) {
    for (auto const& name : side) {
      for (auto const& node : {vm_of(name), companion_of(name)}) {
        cut_off_.insert(node);
        w_.unreachable(node);
      }
    }
    for (auto const& there : cut_off_)
      for (auto const& here : running_)
        if (!cut_off_.contains(here)) w_.cut(here, there);
  }
  void heal() {
    for (auto const& node : std::exchange(cut_off_, {})) w_.unreachable(node, false);
    for (auto const& node : running_) connect(node);
  }

  void discover(discovery::source const& source) {
    auto& discoverer = own().discoverer;
    discoverer.set_outside(
        {.ask = [this](auto id, auto const& question, auto const&) { asked_[id] = question; },
         .forget = [this](auto id) { asked_.erase(id); }});
    REQUIRE_FALSE(discoverer.begin({.core = {.sources = {source}}}).has_value());
    pass(1s);
  }

  // It returns whether the machine a was ready all the time, or unready if that is asked for.
  bool pass(base::duration time, bool is_ready = true) {
    bool holds = true;
    for (auto const until = w_.now() + time; w_.now() < until;) {
      for (int i = 0; i < 10; ++i) step();
      holds = holds && std::ranges::none_of(find_problems(), &face::problem::blocks_readiness) == is_ready;
    }
    return holds;
  }
  bool stays_unready(base::duration time) { return pass(time, false); }
  lines problems() {
    lines out;
    for (auto const& one : find_problems()) out.push_back((one.is_warning ? "warning: " : "") + one.text);
    return out;
  }
  lines counted() {
    lines out;
    auto const report = face::report(subject());
    for (auto const one : face::items_of(face::part_of(report, "membership"), "members"))
      if (face::is_true(one, "counts")) out.push_back(face::text_of(one, "node"));
    return out;
  }
  door::installed& own() { return companions_.at(companion_of("a")).hosts; }

  discovery::answer answer; // The source gives it, except that DNS has no IPv6 addresses.

private:
  struct companion {
    door::installed hosts;
    swim::address at;
  };
  struct datagram {
    std::string from;
    swim::address to;
    std::string bytes;
  };

  static std::string vm_of(std::string const& machine) { return "app@" + machine; }
  static std::string companion_of(std::string const& machine) { return "app_remora@" + machine; }

  door::installed add_node(std::string const& name) {
    auto out = door::install(w_.add(name), {.version = "1.2.3"}, {});
    running_.insert(name);
    connect(name);
    return out;
  }
  void connect(std::string const& node) {
    for (auto const& other : running_)
      if (other != node && !cut_off_.contains(other)) w_.at(node).connect(etf::atom(other));
  }
  void step() {
    for (auto const& [id, question] : std::exchange(asked_, {})) {
      auto const* const lookup = std::get_if<discovery::resolve>(&question);
      bool const is_empty = lookup != nullptr && lookup->kind == discovery::record::aaaa &&
                            !std::holds_alternative<discovery::failed>(answer);
      own().discoverer.answered(id, is_empty ? discovery::addresses{} : answer);
    }
    for (; !sent_.empty(); sent_.pop_front()) deliver(sent_.front());
    w_.pass(50ms);
  }
  void deliver(datagram const& one) {
    auto const sender = companions_.find(one.from);
    if (sender == companions_.end()) return;
    for (auto& [name, to] : companions_)
      if (to.at == one.to && cut_off_.contains(name) == cut_off_.contains(one.from))
        to.hosts.membership.packet(one.bytes, sender->second.at);
    w_.run();
  }
  face::subject subject() {
    return {.node = w_.at(companion_of("a")),
            .hosts = static_cast<hosts::all const&>(own()),
            .program = {.version = "1.2.3"},
            .system = {.usage = [] { return face::process_usage{}; },
                       .unix_ms = [] { return std::int64_t{0}; },
                       .round_trip = [](node::connection_id) { return std::optional<base::duration>(); },
                       .port = [] { return std::uint16_t{4'000}; }}};
  }
  std::vector<face::problem> find_problems() { return face::find_problems(subject()); }

  // These two outlive the world, because its nodes still send while it is destroyed.
  std::deque<datagram> sent_;
  std::map<discovery::question_id, discovery::question> asked_;
  world w_;
  std::set<std::string> running_;
  std::set<std::string> cut_off_;
  std::map<std::string, companion> companions_;
  int last_port_ = 0;
};

lines three_machines() { return {"app@a", "app@b", "app@c", "app_remora@a", "app_remora@b", "app_remora@c"}; }
discovery::source dns() { return discovery::dns_name{.basename = "app", .hostname = "app.test"}; }
discovery::answer dns_failure() { return discovery::failed{discovery::cause::server_failure, "it is down"}; }

} // namespace

TEST_CASE("counted nodes: visitors that have gone are members, but no problem") {
  cluster c({"a", "b", "c"});
  for (int i = 0; i < 7; ++i) c.start_plain(fmt::format("shell{}@a", i));
  CHECK(c.counted() == three_machines());
  for (int i = 0; i < 7; ++i) c.kill_node(fmt::format("shell{}@a", i));
  CHECK(c.pass(5s));
  CHECK(c.own().membership.count(swim::status::dead) == 7);
  CHECK(c.problems().empty());
  CHECK(c.counted() == three_machines());
}

TEST_CASE("counted nodes: a crash is a warning until the node returns, or for ten minutes") {
  cluster c({"a", "b", "c", "d"});
  c.end("b", swim::condition::crashed);
  c.end("c", swim::condition::crashed);
  c.end("d", swim::condition::stopped);
  CHECK(c.pass(5s));
  CHECK(c.problems() == lines{"warning: app@b, app@c crashed"});
  c.start("b");
  CHECK(c.pass(9min));
  CHECK(c.problems() == lines{"warning: app@c crashed"});
  CHECK(c.pass(1min));
  CHECK(c.problems().empty());
}

TEST_CASE("counted nodes: plain nodes count while they are listed") {
  cluster c({"a"});
  discovery::node_list const listed{.nodes = {"x@x", "y@y", "z@z"}};
  for (auto const& node : listed.nodes) c.start_plain(node);
  c.discover(listed);
  for (auto const& node : listed.nodes) c.kill_node(node);
  c.pass(5s);
  CHECK(c.stays_unready(3min));
}

TEST_CASE("counted nodes: a VM has left with its companion, also when membership has forgotten that") {
  cluster c({"a", "b", "c"});
  for (int i = 0; i < 7; ++i) {
    c.start(fmt::format("old{}", i));
    c.stop_without_drain(fmt::format("old{}", i));
    CHECK(c.pass(3s));
    CHECK(c.problems() == lines{});
  }
  CHECK(c.pass(11min));
  REQUIRE(c.own().membership.count(swim::status::left) == 0);
  CHECK(c.own().membership.count(swim::status::dead) == 7);
  CHECK(c.counted() == three_machines());
}

TEST_CASE("counted nodes: listed nodes that have stopped are reported after a minute, and are no partition") {
  cluster c({"a", "b", "c", "d"});
  c.discover(discovery::node_list{.nodes = {"app@a", "app@b", "app@c", "app@d"}});
  for (auto const* const machine : {"b", "c", "d"}) c.stop_without_drain(machine);
  CHECK(c.pass(50s));
  CHECK(c.problems() == lines{});
  CHECK(c.pass(11min));
  REQUIRE(c.problems().size() == 1);
  CHECK(c.problems().front().starts_with("app@b, app@c, app@d are listed and not connected"));
}

TEST_CASE("counted nodes: a node that keeps crashing under new names is reported for a minute") {
  cluster c({"a", "b", "c"});
  for (int i = 0; i < 8; ++i) {
    c.start(fmt::format("new{}", i));
    c.kill(fmt::format("new{}", i));
    CHECK(c.pass(5s));
  }
  CHECK(c.pass(45s));
  REQUIRE(c.problems().size() == 1);
  CHECK(c.problems().front().ends_with(" dead"));
  CHECK(c.pass(15s));
  CHECK(c.problems() == lines{});
  CHECK(c.counted() == three_machines());
  CHECK(c.own().membership.count(swim::status::dead) == 16);
  SUBCASE("a later partition does not bring them back") {
    c.partition({"b", "c"});
    c.pass(30s);
    CHECK(c.problems().front().starts_with("this node sees 2 of 6 nodes"));
  }
}

TEST_CASE("counted nodes: a member that was written off counts again when it returns") {
  cluster c({"a", "b", "c"});
  c.partition({"c"});
  CHECK(c.pass(3min));
  REQUIRE(c.counted().size() == 4);
  c.heal();
  CHECK(c.pass(30s));
  CHECK(c.counted() == three_machines());
  CHECK(c.problems() == lines{});
}

TEST_CASE("counted nodes: a majority that was killed at once stops counting when it has been replaced") {
  cluster c({"a", "b", "c"});
  for (auto const* const machine : {"b", "c"}) c.kill(machine);
  c.pass(30s);
  CHECK(c.stays_unready(2min));
  for (auto const* const machine : {"d", "e"}) c.start(machine);
  CHECK(c.pass(65s));
  CHECK(c.problems() == lines{});
}

TEST_CASE("counted nodes: the last answer of a failing source stands") {
  cluster c({"a", "b", "c", "10.0.0.1"});
  c.answer = discovery::addresses{{"10.0.0.1"}};
  c.discover(dns());
  SUBCASE("for the nodes that it has replaced") {
    for (auto const* const machine : {"d", "e", "f"}) c.start(machine);
    for (auto const* const machine : {"b", "c", "d", "e", "f"}) c.kill(machine);
    c.pass(30s);
    c.answer = dns_failure();
    CHECK(c.pass(2min));
    CHECK(c.problems().size() == 1);
  }
  SUBCASE("and for those that it lists") {
    for (auto const* const machine : {"10.0.0.2", "10.0.0.3", "10.0.0.4"}) c.start(machine);
    c.answer = discovery::addresses{{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"}};
    c.pass(10s);
    c.answer = dns_failure();
    c.partition({"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"});
    c.pass(30s);
    CHECK(c.stays_unready(3min));
  }
}

TEST_CASE("counted nodes: the smaller side of a partition is unready for as long as it lasts") {
  cluster c({"a", "b", "c", "d", "e"});
  SUBCASE("all links fail at once") { c.partition({"c", "d", "e"}); }
  SUBCASE("they fail one after another") {
    for (auto const* const machine : {"c", "d", "e"}) {
      c.partition({machine});
      c.pass(20s);
    }
  }
  SUBCASE("visitors keep it company") {
    c.partition({"c", "d", "e"});
    for (int i = 0; i < 7; ++i) c.start_plain(fmt::format("shell{}@a", i));
  }
  SUBCASE("a deploy replaces one of its machines") {
    c.partition({"c", "d", "e"});
    c.pass(30s);
    c.start("f");
    CHECK(c.pass(2min));
    c.stop_without_drain("b");
  }
  SUBCASE("it heals for a moment") {
    c.partition({"c", "d", "e"});
    c.pass(2min);
    c.heal();
    c.partition({"d", "e"});
    c.pass(20s);
    REQUIRE(c.pass(1s));
    c.partition({"c"});
  }
  c.pass(30s);
  CHECK(c.stays_unready(5min));
  c.heal();
  c.pass(30s);
  CHECK(c.problems() == lines{});
}

TEST_CASE("counted nodes: half of a cluster is ready, and goes on counting the other half") {
  cluster c({"a", "b", "c", "d"});
  c.partition({"c", "d"});
  CHECK(c.pass(3min));
  CHECK(c.counted().size() == 8);
  c.partition({"b"});
  c.pass(30s);
  CHECK(c.stays_unready(2min));
}

} // namespace face_counted_nodes_test
