// How a node with shards gets its leader back before its lease ends (raft/broken_links.cpp).
#include "unit/raft_cluster.hpp"

#include <doctest/doctest.h>

namespace raft_broken_links_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

// Every voter holds one name.
struct holders : test::raft_cluster {
  std::string first; // It leads at the start.
  std::vector<std::string> rest;

  explicit holders(std::vector<std::string> const& nodes, std::string_view prefix = raft::shard_prefix) {
    o = {};
    form(nodes);
    pass(3s);
    first = leader();
    rest = others(first);
    for (auto const& node : nodes) on(node, raft::campaign{1, std::string(prefix) + node});
    pass(1s);
  }
  bool holds(std::string const& node) { return told<raft::name_lost>(node).empty(); }
  std::size_t dials(std::string const& node) { return at(node).inquiries.size(); }
  void fail_last_dial(std::string const& node) {
    on(node, raft::inquiry_answer{.id = at(node).inquiries.back().id});
  }
};

} // namespace

TEST_CASE("broken links: a node dials its lost leader at once, and again while its lease lasts") {
  holders c({"a", "b", "c"});
  auto const& node = c.rest[0];
  c.cut_one_way(node, c.rest[1]);
  c.cut(c.first, node);
  REQUIRE(c.dials(node) == 1);
  CHECK(c.at(node).inquiries[0].node == c.first);
  c.fail_last_dial(node);
  CHECK(c.dials(node) == 1);
  c.pass(2s);
  REQUIRE(c.dials(node) == 2); // The second attempt is still under way.
  c.pass(6s);
  c.fail_last_dial(node);
  c.pass(2s);
  CHECK(c.dials(node) == 2);
}

TEST_CASE("broken links: without shards nobody dials, and the leader stays") {
  holders c({"a", "b", "c"}, "billing/");
  c.cut(c.first, c.rest[0]);
  c.pass(10s);
  CHECK(c.dials(c.rest[0]) == 0);
  CHECK(c.leader() == c.first);
}

TEST_CASE("broken links: a leader at one end hands over to a voter that reaches both") {
  for (bool const is_noticed : {false, true}) {
    holders c({"a", "b", "c"});
    c.cut(c.first, c.rest[0], is_noticed);
    c.pass(3s);
    CHECK(c.leader() == c.rest[1]);
    c.pass(1min);
    for (auto const* const node : {"a", "b", "c"}) CHECK(c.holds(node));
  }
}

TEST_CASE("broken links: a link that is back within a second moves no leadership") {
  holders c({"a", "b", "c"});
  c.cut(c.first, c.rest[0]);
  c.pass(900ms);
  c.heal(c.first, c.rest[0]);
  c.pass(5s);
  CHECK(c.leader() == c.first);
}

TEST_CASE("broken links: a node that several voters cannot reach loses its shards") {
  holders c({"a", "b", "c", "d", "e"});
  c.cut(c.rest[0], c.first, false);
  c.cut(c.rest[0], c.rest[1], false);
  c.pass(10s);
  CHECK(c.leader() == c.first);
  CHECK_FALSE(c.holds(c.rest[0]));
}

TEST_CASE("broken links: a leader does not hand over to a lower priority") {
  holders c({"a", "b", "c"});
  c.at(c.first).o.priority = 2;
  c.on(c.first, raft::configure{c.at(c.first).o});
  auto const term = c.status(c.first).term;
  c.cut(c.first, c.rest[0]);
  c.pass(10s);
  CHECK(c.status(c.first).term == term);
}

TEST_CASE("broken links: the leadership comes to rest although no voter reaches all") {
  holders c({"a", "b", "c", "d"});
  auto const term = c.status(c.first).term;
  c.cut(c.first, c.rest[0], false);
  c.cut(c.rest[1], c.rest[2], false);
  c.pass(2min);
  CHECK(c.status(c.leader()).term == term + 1);
}

} // namespace raft_broken_links_test
