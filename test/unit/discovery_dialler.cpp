// How the dialler limits its handshakes, shares them with its peers, and serves the meshes.
#include "discovery/dial_roles.hpp"
#include "discovery/dial_window.hpp"
#include "unit/discovery_paper.hpp"

#include <fmt/format.h>

namespace discovery_dialler_test {

using namespace std::chrono_literals;
using namespace remora::discovery;
using remora::base::duration;
using remora::base::time_point;
using remora::test::custom_only;
using remora::test::lines;
using paper = remora::test::discovery_paper;

std::vector<std::string> cluster_of(int size) {
  std::vector<std::string> out{"me@h"};
  for (int i = 1; i < size; ++i) out.push_back(fmt::format("n{}@h", i));
  return out;
}

// Fills the window, lets all of its handshakes succeed after `time`, and returns their number.
std::size_t one_batch(dial_window& window, time_point& now, duration time) {
  auto const began = now;
  while (window.opens_at(64) <= now) window.began(now);
  auto const count = window.in_flight();
  now += time;
  while (window.in_flight() > 0) {
    window.succeeded(began, now);
    window.ended(began);
  }
  return count;
}

TEST_CASE("dialler: fast handshakes widen the window, slow ones halve it, and a quiet time resets it") {
  dial_window window;
  time_point now{100s};
  for (std::size_t const size : {4U, 5U, 6U, 7U}) CHECK(one_batch(window, now, 5ms) == size);
  for (std::size_t const size : {8U, 4U, 2U, 1U, 1U}) CHECK(one_batch(window, now, 900ms) == size);
  now += 11s;
  CHECK(one_batch(window, now, 5ms) == dial_window::size_initial);
}

TEST_CASE("dialler: pending attempts make room for more, unless this node is short of CPU") {
  paper p(custom_only());
  p.start();
  CHECK(paper::count(p.lists(1, cluster_of(100)), "connect ") == dial_window::size_initial);
  CHECK_FALSE(p.c.is_behind());
  SUBCASE("its timers are on time") {
    CHECK(paper::count(p.pass(1s), "connect ") == 99 - dial_window::size_initial);
  }
  SUBCASE("one is late, because the process was paused") {
    p.now += 150ms;
    CHECK(paper::count(p.pass(1s), "connect ") == 99 - dial_window::size_initial);
  }
  SUBCASE("they are late") {
    p.now += 150ms;
    CHECK(p.tick().size() == dial_window::size_initial + 1);
    p.now += 150ms;
    CHECK(p.tick().empty());
    CHECK(p.pass(2s).empty());
    CHECK(p.c.is_behind());
    CHECK(paper::count(p.pass(13s), "connect ") > 90);
  }
}

TEST_CASE("dialler: one node of each pair dials first, under either of its names") {
  std::size_t first = 0;
  for (int i = 0; i < 100; ++i) {
    bool const ours = dials_first("me@h", fmt::format("n{}_remora@h", i));
    CHECK(ours != dials_first(fmt::format("n{}@h", i), "me_remora@h"));
    first += ours ? 1 : 0;
  }
  CHECK(first > 35);
  CHECK(first < 65);
}

TEST_CASE("dialler: a listed node lets its peer dial first, and its round waits for the outcome") {
  auto const peers = cluster_of(20);
  auto const peer =
      *std::find_if(peers.begin(), peers.end(), [](auto const& n) { return !dials_first("me@h", n); });
  paper p(custom_only());
  p.start();
  CHECK(p.lists(1, {peer, "me@h"}).empty());
  SUBCASE("OTP connects them meanwhile") {}
  SUBCASE("nothing happens") { CHECK(p.pass(50ms) == lines{"connect companion " + peer}); }
  CHECK(paper::count(p.up(peer), "tell refreshed ok") == 1);
  CHECK(p.pass(1s).empty());
  for (auto const& n : p.c.status().nodes)
    if (n.companion) CHECK(n.companion->ours);
}

TEST_CASE(
    "dialler: it probes a few of the nodes that it loses, and leaves the others to probers that report") {
  auto const nodes = cluster_of(30);
  std::size_t probed = 0;
  duration longest_wait{};
  for (std::size_t i = 1; i < nodes.size(); ++i) {
    auto const& lost = nodes[i];
    paper p(custom_only(), i);
    for (std::size_t peer = 1; peer < nodes.size(); ++peer) p.up(nodes[peer]);
    p.start();
    p.lists(1, nodes);
    CHECK(p.down(lost) == lines{"connect companion " + lost});
    bool const probes = paper::count(p.fails(lost), "probing " + lost) == 1;
    CHECK(paper::count(p.pass(400ms), "connect ") == 1);
    p.on(probe_report{.node = lost, .is_found = false});
    CHECK(paper::count(p.fails(lost), "probing ") == 0);
    if (probes) {
      ++probed;
      CHECK(paper::count(p.pass(400ms), "connect ") == 1);
      CHECK(p.up(lost) == lines{"found " + lost});
      continue;
    }
    if (i % 2 == 0) {
      CHECK(p.on(probe_report{.node = lost, .is_found = true}) == lines{"connect companion " + lost});
      CHECK(p.up(lost).empty());
      continue;
    }
    // No prober finds it, so this node does, and tells the others.
    auto const since = p.now;
    while (paper::count(p.pass(100ms), "connect ") == 0) REQUIRE(p.now - since < 12s);
    longest_wait = std::max(longest_wait, p.now - since);
    CHECK(paper::count(p.up(lost), "found " + lost) == 1);
  }
  CHECK(longest_wait > 6s);
  CHECK(probed >= 1);
  CHECK(probed <= 3 * probers_wanted);
}

TEST_CASE("dialler: redials that were pending through a partition do not hold up the VM") {
  auto o = custom_only();
  o.who = side::both;
  paper p(o);
  p.on(app_here{"app@h"});
  std::vector<std::string> const nodes{"a@h", "b@h", "c@h", "d@h", "e@h", "f@h"};
  for (auto const& node : nodes)
    for (auto const s : each_side) p.up(node, s);
  p.start();
  p.lists(1, nodes);
  for (auto const& node : nodes)
    for (auto const s : each_side) p.down(node, s);
  p.pass(2s);
  CHECK(p.up("a@h") == lines{"connect app a@h"});
}

TEST_CASE("dialler: a link of a mesh is redialled in every state of discovery, without news") {
  auto o = custom_only();
  o.sources.clear();
  o.poll_interval = {};
  paper p(o);
  SUBCASE("never started") {}
  SUBCASE("running") { p.start(); }
  SUBCASE("paused") { p.on(remora::discovery::pause{1}); }
  SUBCASE("shut down") { p.on(remora::discovery::shutdown{1}); }
  lines const dial{"connect companion a@h"};
  CHECK(p.on(mesh_needs{side::companion, "a@h", need::always}) == dial);
  for (int i = 0; i < 30; ++i) {
    CHECK(p.fails("a@h").empty());
    CHECK(p.pass(3s) == dial);
  }
  p.up("a@h");
  CHECK(p.down("a@h").empty());
  CHECK(p.pass(100ms) == dial);
  p.fails("a@h");
  p.on(mesh_needs{side::companion, "a@h", need::none});
  CHECK(p.pass(1min).empty());
  CHECK(p.on(mesh_needs{side::companion, "a@h", need::once}) == dial);
  p.fails("a@h");
  CHECK(p.pass(1min).empty());
  CHECK(p.c.known_count() == 0);
}

TEST_CASE("dialler: discovery and the meshes share one window") {
  paper p(custom_only());
  p.start();
  CHECK(p.lists(1, {"a@h", "b@h", "c@h", "d@h"}).size() == dial_window::size_initial);
  CHECK(p.on(mesh_needs{side::companion, "e@h", need::always}).empty());
  CHECK(p.up("a@h") == lines{"connect companion e@h"});
}

} // namespace discovery_dialler_test
