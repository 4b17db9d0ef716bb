// The connections of a hidden companion, here m@h.
#include "global/hidden_mesh.hpp"

#include <doctest/doctest.h>

#include <chrono>

namespace global_hidden_mesh_test {

using namespace std::chrono_literals;
using names = std::vector<std::string>;
using remora::global::hidden_mesh;

constexpr remora::base::time_point start{1'000s};

TEST_CASE("hidden mesh: it wants companions and native nodes, and no VM") {
  hidden_mesh mesh("m@h");
  mesh.vm_sees("plain@h", {.creation = 1});
  mesh.vm_sees("a@h", {.creation = 1, .remora = "a_remora@h"});
  mesh.vm_sees("z@h", {.creation = 1, .remora = "z_remora@h"});
  mesh.vm_sees("calc@h", {.creation = 1, .remora = "calc@h"});
  CHECK(mesh.untried() == names{"a_remora@h", "calc@h", "z_remora@h"});
  mesh.connected("a_remora@h");
  CHECK(mesh.untried() == names{"calc@h", "z_remora@h"});
}

TEST_CASE("hidden mesh: a companion that stays out of reach is missing for as long as the VM has its node") {
  hidden_mesh mesh("m@h");
  mesh.connected("a_remora@h");
  mesh.vm_sees("a@h", {.creation = 1, .remora = "a_remora@h"});
  mesh.disconnected("a_remora@h");
  mesh.dial_failed("a_remora@h", start);
  mesh.dial_failed("a_remora@h", start + 1s);
  CHECK(mesh.untried().empty());
  CHECK(mesh.missing(start + 1s).empty());
  CHECK(mesh.missing(start + 2s) == names{"a_remora@h"});
  SUBCASE("the VM loses it") { mesh.vm_lost("a@h"); }
  SUBCASE("it stops remora") { mesh.vm_sees("a@h", {.creation = 1}); }
  CHECK_FALSE(mesh.wants("a_remora@h"));
  CHECK(mesh.missing(start + 2s).empty());
}

} // namespace global_hidden_mesh_test
