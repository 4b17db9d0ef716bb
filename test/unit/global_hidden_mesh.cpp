// The connections of a hidden companion, here m@h.
#include "global/hidden_mesh.hpp"

#include <doctest/doctest.h>

#include <chrono>

namespace global_hidden_mesh_test {

using namespace std::chrono_literals;
using names = std::vector<std::string>;
using remora::global::hidden_mesh;

constexpr remora::base::time_point start{1'000s};

TEST_CASE("hidden mesh: it dials companions and native nodes, and no VM") {
  hidden_mesh mesh("m@h");
  mesh.vm_sees("plain@h", {.creation = 1}, start, false);
  mesh.vm_sees("a@h", {.creation = 1, .remora = "a_remora@h"}, start, false);
  mesh.vm_sees("z@h", {.creation = 1, .remora = "z_remora@h"}, start, false);
  mesh.vm_sees("calc@h", {.creation = 1, .remora = "calc@h"}, start, false);
  CHECK(mesh.take_due_dials(start) == names{"calc@h", "z_remora@h"});
  CHECK(mesh.untried() == names{"a_remora@h", "calc@h", "z_remora@h"});
  SUBCASE("the lesser name has dialled meanwhile") {
    mesh.connected("a_remora@h");
    CHECK_FALSE(mesh.next_deadline());
  }
  SUBCASE("it has not") { CHECK(mesh.take_due_dials(start + 100ms) == names{"a_remora@h"}); }
}

TEST_CASE("hidden mesh: it redials with backoff for as long as the VM has the node") {
  hidden_mesh mesh("m@h");
  mesh.connected("a_remora@h");
  mesh.vm_sees("a@h", {.creation = 1, .remora = "a_remora@h"}, start, true);
  CHECK_FALSE(mesh.next_deadline());
  mesh.disconnected("a_remora@h", start);
  auto now = start;
  for (auto const pause : {100ms, 100ms, 200ms, 400ms, 800ms, 1'600ms, 3'200ms, 3'200ms}) {
    now += pause;
    CHECK(mesh.next_deadline() == now);
    CHECK(mesh.take_due_dials(now) == names{"a_remora@h"});
    mesh.dial_failed("a_remora@h", now);
  }
  CHECK(mesh.missing() == names{"a_remora@h"});
  CHECK(mesh.untried().empty());
  SUBCASE("the VM loses it") { mesh.vm_lost("a@h"); }
  SUBCASE("it stops remora") { mesh.vm_sees("a@h", {.creation = 1}, now, false); }
  CHECK_FALSE(mesh.next_deadline());
  CHECK(mesh.missing().empty());
}

} // namespace global_hidden_mesh_test
