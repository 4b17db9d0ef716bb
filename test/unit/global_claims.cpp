// How the tables of a companion and its VM follow the claims of the holders, and which writes wait for the VM's members.
#include "unit/global_member.hpp"

namespace global_claims_test {

using namespace remora;
using namespace std::chrono_literals;
using test::member_of;

namespace {

constexpr auto const* exit_method = "fun global:random_exit_name/3";
constexpr auto const* notify_method = "fun global:random_notify_name/3";

std::string pid(std::string const& node, int id = 50) { return fmt::format("#Pid<{}.{}.0.7>", node, id); }

std::string claim(std::string const& node, std::string const& standing,
                  std::string const& method = exit_method) {
  return fmt::format("{{n,{},{},{}}}", pid(node), method, standing);
}

std::string listing(std::string const& node, std::string const& claims, std::string const& kind = "vm",
                    std::string const& knows = "['m@h','app@h']") {
  return fmt::format("{{'{}',{{1,{},{},[{}]}}}}", node, knows, kind, claims);
}

// The node m@h, with the VM app@h and two other members.
struct companion : member_of {
  companion() : member_of({"app@h", "b@h", "z@h"}) { pass(5min); }

  void has_row(std::string const& holder) { call(fmt::format("{{register,n,{},{}}}", holder, exit_method)); }
  void asks_about(std::string const& holder) {
    feed(global::claims_check{etf::atom("app@h"), {etf::atom(holder)}});
    pass(200ms);
  }
  void is_told(std::string const& listings, std::string const& vm_row) {
    answers("app@h", "survey",
            fmt::format("{{[{}],[{}]}}", listings, vm_row.empty() ? "" : "{n," + vm_row + "}"));
  }
  void is_told_twice(std::string const& listings, std::string const& vm_row) {
    is_told(listings, vm_row);
    pass(50ms);
    CHECK_FALSE(is_locked());
    is_told(listings, vm_row);
  }
  // The survey and its confirmation under the lock find the same.
  void compares(std::string const& holder, std::string const& listings, std::string const& vm_row) {
    asks_about(holder);
    is_told_twice(listings, vm_row);
    answers("app@h", "set_lock", "true");
    CHECK(is_locked());
    is_told(listings, vm_row);
    CHECK(did("del_lock"));
    CHECK_FALSE(is_locked());
  }
  std::string holder() const {
    auto const* const row = core.find(*etf::make(etf::am("n")));
    return row != nullptr ? etf::print(etf::make(row->pid)) : "";
  }
  void unregisters() { feed(global::request{1, global::request::what::unregister_name, *etf::parse("n")}); }
  void gets_locks() {
    answers("z@h", "set_lock", "true");
    auto const asked = out;
    for (auto const* const node : {"app@h", "b@h", "z@h"}) {
      out = asked;
      answers(node, "set_lock", "true");
    }
  }
};

std::string const no_own_claim = listing("app@h", "");

} // namespace

TEST_CASE("claims: a claim becomes the row of both tables, and a row without one goes") {
  companion s;
  s.compares("b@h", no_own_claim + "," + listing("b@h", claim("b@h", "held")), "");
  CHECK(s.did("{register,n," + pid("b@h")));
  CHECK(s.holder() == pid("b@h"));
  s.compares("b@h", no_own_claim + "," + listing("b@h", ""), pid("b@h"));
  CHECK(s.did("{unregister,n}"));
  CHECK(s.holder().empty());
}

TEST_CASE("claims: tables that agree need no lock, and no list the next time") {
  companion s;
  s.has_row(pid("b@h"));
  s.asks_about("b@h");
  s.is_told(listing("b@h", claim("b@h", "held")), pid("b@h"));
  CHECK(s.out.empty());
  s.pass(1min);
  CHECK_FALSE(s.did("survey"));
  s.asks_about("b@h");
  CHECK(s.did("survey,[[b@h],all,#{b@h => 1}"));
}

TEST_CASE("claims: writes and exits in flight cost no lock") {
  companion s;
  auto const held = listing("b@h", claim("b@h", "held"));
  s.asks_about("b@h");
  s.is_told(held, "");
  s.pass(50ms);
  SUBCASE("the write arrives") {
    auto const asked = s.out;
    s.has_row(pid("b@h"));
    s.out = asked;
    s.is_told(held, pid("b@h"));
    s.pass(1min);
    CHECK_FALSE(s.did("survey"));
  }
  SUBCASE("the holder exits") { s.is_told(listing("b@h", ""), pid("b@h")); }
  SUBCASE("the same write is in flight again") {
    s.core.note_change(*etf::make(etf::am("n")));
    s.is_told(held, "");
  }
  CHECK_FALSE(s.did("set_lock"));
  CHECK_FALSE(s.is_locked());
}

TEST_CASE("claims: comparisons wait for a cluster that forms, unless a connection is lost") {
  companion s;
  s.gets("{'$gen_cast',{new_nodes,'b@h',[],[],[{'c@h',8}],[]}}");
  s.asks_about("b@h");
  CHECK_FALSE(s.did("survey"));
  SUBCASE("it has formed") { s.feed(global::node_up{etf::atom("c@h")}); }
  SUBCASE("a connection is lost") { s.feed(global::node_down{etf::atom("z@h")}); }
  SUBCASE("it takes too long") { s.pass(14700ms); }
  s.pass(200ms);
  CHECK(s.did("survey"));
}

TEST_CASE("claims: nothing changes without evidence") {
  companion s;
  s.has_row(pid("b@h"));
  s.asks_about("b@h");
  SUBCASE("the holder does not answer") { s.is_told("", pid("b@h")); }
  SUBCASE("the holder knows neither node") { s.is_told(listing("b@h", "", "vm", "[]"), pid("b@h")); }
  SUBCASE("the holder claims another node's process") { s.is_told(listing("b@h", claim("z@h", "held")), ""); }
  SUBCASE("a write was in flight, or the lock or the second answer is not to be had") {
    s.is_told_twice(listing("b@h", ""), pid("b@h"));
    SUBCASE("refused") { s.answers("app@h", "set_lock", "false"); }
    SUBCASE("silent") { s.pass(2s); }
    SUBCASE("in flight") {
      s.answers("app@h", "set_lock", "true");
      s.is_told(no_own_claim + "," + listing("b@h", claim("b@h", "held")), pid("b@h"));
    }
    SUBCASE("no second answer") {
      s.answers("app@h", "set_lock", "true");
      s.is_told(no_own_claim, pid("b@h"));
    }
  }
  CHECK_FALSE(s.did("unregister"));
  CHECK(s.holder() == pid("b@h"));
  CHECK_FALSE(s.is_locked());
}

TEST_CASE("claims: a stale row that a join has brought costs its successor nothing") {
  companion s;
  s.has_row(pid("b@h"));
  s.compares("b@h", listing("app@h", claim("app@h", "replaced")) + "," + listing("b@h", ""), pid("b@h"));
  CHECK_FALSE(s.did("kill"));
  CHECK(s.did("{register,n," + pid("app@h")));
  CHECK(s.did("{remora_names,z@h} | {compare_with,app@h}"));
  CHECK(s.holder() == pid("app@h"));
}

TEST_CASE("claims: the loser's own companion applies the policy, and repeats no notice that has arrived") {
  auto const loses = [](std::string const& standing, std::string const& method, std::string const& winners) {
    companion s;
    s.compares("app@h",
               listing("app@h", claim("app@h", standing, method)) + "," +
                   listing("b@h", claim("b@h", "held", winners)),
               pid("b@h"));
    CHECK(s.did("{register,n," + pid("b@h")));
    return s.sent("kill #Pid") + s.sent("global_name_conflict");
  };
  auto const killed = "kill " + pid("app@h");
  CHECK(loses("replaced", exit_method, exit_method) == killed);
  CHECK(loses("dropped", exit_method, notify_method) == killed);
  CHECK(loses("replaced", exit_method, notify_method).empty());
  CHECK(loses("replaced", notify_method, notify_method).empty());
  CHECK(
      loses("dropped", notify_method, notify_method).ends_with(pid("app@h") + " | {global_name_conflict,n}"));
  CHECK(loses("dropped", "fun shop:resolve/3", "fun shop:resolve/3").empty());
}

TEST_CASE("claims: of two holders that both have their row, exactly one runs the policy") {
  auto const resolves = [](std::string const& rival, std::string const& kind) {
    companion s;
    s.join(rival);
    s.pass(5min);
    s.has_row(pid("app@h"));
    s.compares(rival,
               listing("app@h", claim("app@h", "held")) + "," + listing(rival, claim(rival, "held"), kind),
               pid("app@h"));
    CHECK_FALSE(s.did("{register,"));
    return s.did("resolve,[n," + pid("app@h") + "," + pid(rival));
  };
  CHECK(resolves("c@h", "vm"));
  CHECK_FALSE(resolves("a@h", "vm"));
  CHECK(resolves("a@h", "passive"));
  CHECK(resolves("a@h", "native"));
}

TEST_CASE("claims: after a loss, a node without a VM asks the holder of a name that a third node writes") {
  auto const registration = fmt::format("{{register,n,{},{}}}", pid("b@h"), exit_method);
  for (std::string const& write : {registration, std::string("{unregister,n}")})
    for (bool const has_lost : {false, true}) {
      member_of s({"b@h", "c@h", "z@h"});
      s.pass(5min);
      s.call(registration);
      if (has_lost) s.feed(global::node_down{etf::atom("c@h")});
      s.call(write);
      s.pass(200ms);
      CHECK(s.did("list,[b@h,all") == has_lost);
    }
}

TEST_CASE("claims: a node without a VM that lacked a row has the others compare with its holder") {
  member_of s({"b@h", "z@h"});
  auto const is_told = [&] {
    s.answers("b@h", "list", fmt::format("{{1,['m@h'],native,[{}]}}", claim("b@h", "held")));
  };
  s.pass(5min);
  s.registrar_gets("{compare_with,'b@h'}");
  s.pass(200ms);
  is_told();
  s.pass(50ms);
  is_told();
  is_told(); // This is the confirmation under the lock.
  CHECK(s.did("{remora_names,z@h} | {compare_with,b@h}"));
}

TEST_CASE("claims: a node that comes is compared with, and the others are not") {
  companion s;
  s.feed(global::claims_check{etf::atom("app@h"), {}});
  s.join("c@h");
  CHECK(s.did("{remora_names,c@h} | {compare_with,app@h}"));
  s.pass(200ms);
  CHECK(s.did("survey,[[c@h],all"));
}

TEST_CASE(
    "claims: a native holder keeps its claim through a join, and takes back no name that it has released") {
  member_of s({"p@h"});
  auto const own = pid("m@h", 60);
  auto const joins = [&](std::string const& holder) {
    s.gets(fmt::format("{{'$gen_cast',{{new_nodes,'p@h',[{{insert,{{n,{},{}}}}}],[],[],[]}}}}", holder,
                       exit_method));
  };
  auto const claims = [&] {
    return etf::print(
        *global::list_claims(s.core.tables(), **etf::parse("['m@h',[n],#{},[]]")).value()->element(3));
  };
  s.call(fmt::format("{{register,n,{},{}}}", own, exit_method));
  CHECK(claims() == fmt::format("[{{n,{},{},held}}]", own, exit_method));
  joins(pid("p@h"));
  CHECK(claims() == fmt::format("[{{n,{},{},replaced}}]", own, exit_method));
  s.call("{unregister,n}");
  joins(own);
  CHECK(claims() == "[]");
  CHECK(s.core.find(*etf::make(etf::am("n"))) == nullptr);
}

TEST_CASE("claims: a companion writes only once it knows the members of its VM") {
  companion s;
  s.has_row(pid("app@h"));
  s.feed(global::node_down{etf::atom("b@h")});
  s.pass(200ms);
  CHECK_FALSE(s.did("lost_connection"));
  s.pass(5min); // The other questions to the VM are over by then.
  s.unregisters();
  s.answers("app@h", "get_known", "['m@h','b@h','z@h']");
  CHECK(s.did("connect b@h"));
  CHECK_FALSE(s.did("set_lock"));
  auto const asks_until = [&](std::string_view effect) {
    for (int i = 0; i < 100 && !s.did(effect); ++i) {
      s.pass(50ms);
      // The registrar is not the only part that asks.
      for (auto const& question : global::effects(s.out)) {
        s.out = {question};
        if (!s.tag_of("app@h", "get_known").empty()) s.answers("app@h", "get_known", "['m@h','b@h','z@h']");
        if (s.did(effect)) return true;
      }
    }
    return s.did(effect);
  };
  SUBCASE("the member returns") {
    s.join("b@h");
    CHECK(asks_until("set_lock"));
  }
  SUBCASE("it is connected, and does not join") {
    s.feed(global::node_up{etf::atom("b@h")});
    CHECK(asks_until("answer 1 timeout b@h"));
    CHECK(s.holder() == pid("app@h"));
  }
  SUBCASE("only the VM can reach it") {
    auto const since = s.now;
    CHECK(asks_until("set_lock"));
    CHECK(s.now - since >= 2s);
  }
}

TEST_CASE("claims: a name is not granted before a member that has returned has listed its own") {
  member_of s({"b@h", "z@h"});
  s.pass(5min);
  s.feed(global::node_down{etf::atom("b@h")});
  s.pass(1min);
  s.join("b@h");
  s.registers();
  CHECK_FALSE(s.did("set_lock"));
  s.pass(200ms);
  CHECK_FALSE(s.did("set_lock"));
  SUBCASE("it has the name") {
    auto const listed = fmt::format("{{1,['m@h'],vm,[{{name,{},{},held}}]}}", pid("b@h"), exit_method);
    s.answers("b@h", "list", listed);
    s.pass(50ms);
    s.answers("b@h", "list", listed);
    s.answers("b@h", "list", listed);
    CHECK(s.core.find(*etf::make(etf::am("name"))) != nullptr);
    s.pass(300ms);
    CHECK_FALSE(s.did("set_lock"));
    s.answers("b@h", "list", listed);
    s.pass(50ms);
  }
  SUBCASE("it does not answer") { s.pass(1s); }
  SUBCASE("it is lost again") {
    s.feed(global::node_down{etf::atom("b@h")});
    s.pass(50ms);
  }
  CHECK(s.did("set_lock"));
}

TEST_CASE("claims: a write does not wait for a returned member to know the VM") {
  companion s;
  s.feed(global::node_down{etf::atom("b@h")});
  s.pass(1min);
  s.join("b@h");
  s.asks_about("b@h");
  s.is_told(listing("b@h", "", "vm", "['m@h']"), "");
  s.registers();
  s.answers("app@h", "get_known", "['m@h','z@h']");
  CHECK(s.did("set_lock"));
}

TEST_CASE("claims: a join begins early where only one of a VM and its companion has a member") {
  companion s;
  s.feed(global::node_up{etf::atom("c@h"), 7, false});
  s.hears("c@h", test::init_connect_of("c@h"));
  s.join("d@h");
  s.pass(200ms);
  CHECK_FALSE(s.did("set_lock"));
  SUBCASE("a write waits for a member of the VM") {
    s.registers();
    s.answers("app@h", "get_known", "['m@h','c@h']");
  }
  SUBCASE("another node has brought the companion of a VM that waits") {
    s.feed(global::node_up{etf::atom("c_remora@h"), 7, false});
    s.feed(global::companion_of{etf::atom("c_remora@h"), etf::atom("c@h")});
    s.hears("b@h", "{'$gen_cast',{new_nodes,'b@h',[],[],[{'c_remora@h',8}],[]}}");
  }
  s.pass(200ms);
  CHECK(s.did("set_lock"));
}

TEST_CASE("claims: a companion begins a join before a lone VM would") {
  member_of s({"app@h"});
  SUBCASE("its own VM is alone") {}
  SUBCASE("the VM of another companion returns") {
    s.join("c_remora@h");
    s.feed(global::companion_of{etf::atom("c_remora@h"), etf::atom("c@h")});
  }
  s.feed(global::node_up{etf::atom("c@h"), 7, false});
  s.hears("c@h", test::init_connect_of("c@h"));
  s.pass(199ms);
  CHECK(s.did("set_lock"));
}

TEST_CASE("claims: a companion does not hurry to join a node that flaps") {
  member_of s({"app@h", "c_remora@h"});
  s.feed(global::companion_of{etf::atom("c_remora@h"), etf::atom("c@h")});
  s.feed(global::node_up{etf::atom("c@h"), 7, false});
  s.hears("c@h", test::init_connect_of("c@h"));
  s.feed(global::node_down{etf::atom("c@h")});
  s.feed(global::node_up{etf::atom("c@h"), 7, false});
  s.hears("c@h", test::init_connect_of("c@h"));
  s.pass(500ms);
  CHECK_FALSE(s.did("set_lock"));
}

TEST_CASE("claims: the rows of a node go when it drops this one, also if it had not joined") {
  companion s;
  s.feed(global::node_up{etf::atom("c@h"), 7, false});
  s.has_row(pid("c@h"));
  REQUIRE(s.holder() == pid("c@h"));
  s.hears("c@h", "{remove_connection,'c@h'}");
  CHECK(s.holder().empty());
}

TEST_CASE("claims: a write that a lost member may have missed is repeated before it is answered") {
  companion s;
  s.has_row(pid("app@h"));
  s.unregisters();
  s.answers("app@h", "get_known", "['m@h','b@h','z@h']");
  s.gets_locks();
  auto const committing = s.out;
  for (auto const* const node : {"app@h", "z@h"}) {
    s.out = committing;
    s.answers(node, "unregister", "ok");
  }
  s.feed(global::node_down{etf::atom("b@h")});
  CHECK_FALSE(s.did("answer 1"));
  s.answers("z@h", "del_lock", "true");
  auto const checking = s.out;
  s.join("b@h");
  s.out = checking;
  s.answers("app@h", "get_known", "['m@h','b@h','z@h']");
  s.gets_locks();
  CHECK_FALSE(s.tag_of("b@h", "{unregister,n}").empty());
}

TEST_CASE("claims: a release by the VM reaches the members that only the companion has") {
  companion s;
  auto const vm_calls = [&](std::string const& request) {
    s.hears("app@h", fmt::format("{{'$gen_call',{{{},t}},{}}}", pid("app@h", 9), request));
  };
  auto const vm_registers = [&](int id) {
    vm_calls(fmt::format("{{register,n,{},{}}}", pid("app@h", id), exit_method));
  };
  s.feed(
      global::request{1, global::request::what::register_name, *etf::parse("n"), test::pid_of("app@h", 50)});
  s.answers("app@h", "get_known", "['m@h','b@h']");
  s.gets_locks();
  auto const committing = s.out;
  for (auto const* const node : {"app@h", "b@h", "z@h"}) {
    s.out = committing;
    s.answers(node, "register", "yes");
  }
  vm_calls("{set_lock,{global,vm}}");
  vm_registers(50);
  CHECK_FALSE(s.did("get_known"));

  SUBCASE("it unregisters the name") { vm_calls("{unregister,n}"); }
  SUBCASE("it gives the name to a successor") { vm_registers(51); }
  CHECK_FALSE(s.did("reply"));
  s.answers("app@h", "get_known", "['m@h','b@h']");
  REQUIRE(s.out.size() == 2);
  CHECK_FALSE(s.tag_of("z@h", "{unregister,n}").empty());
  CHECK(std::holds_alternative<global::reply>(s.out.back()));

  // The other side never had this registration, and may have its own.
  vm_registers(52);
  vm_calls("{unregister,n}");
  CHECK(s.did("reply"));
}

} // namespace global_claims_test
