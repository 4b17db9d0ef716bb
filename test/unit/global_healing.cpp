// What `global` does about locks that are left behind, missing connections, and reports from a node that was paused.
#include "unit/global_member.hpp"

namespace global_healing_test {

using namespace remora;
using namespace std::chrono_literals;
using global::role;
using test::init_connect_of;
using test::member_of;

TEST_CASE("global: a lock that a paused member grants after its connection has closed is freed") {
  member_of s({"p@h"});
  s.registers();
  auto const tag = s.tag_of("p@h", "set_lock");
  s.feed(global::node_down{etf::atom("p@h")});
  s.feed(global::watched_ended{role::registrar, etf::destination(global::server_name, "p@h")});
  s.feed(global::node_up{etf::atom("p@h")});
  SUBCASE("at once") {
    s.hears("p@h", "{" + tag + ",true}", role::registrar);
    CHECK(s.did("{del_lock,{global,#Pid<m@h.3.0.7>}}"));
    s.hears("p@h", "{" + tag + ",true}", role::registrar);
    CHECK(s.out.empty());
  }
  SUBCASE("after the round that is under way, which has the same lock") {
    s.join("q@h");
    s.registers();
    s.hears("p@h", "{" + tag + ",true}", role::registrar);
    CHECK(s.out.empty());
    s.pass(5s);
    CHECK_FALSE(s.tag_of("p@h", "del_lock").empty());
  }
  SUBCASE("unless it was refused") {
    s.hears("p@h", "{" + tag + ",false}", role::registrar);
    CHECK(s.out.empty());
  }
}

TEST_CASE("global: a round that loses a member grants no name before the others know of the loss") {
  member_of s({"a@h", "b@h"});
  s.registers();
  s.answers("a@h", "set_lock", "true");
  s.feed(global::node_down{etf::atom("b@h")});
  REQUIRE_FALSE(s.did("{register,name"));
  CHECK_FALSE(s.is_locked());
  s.pass(200ms);
  CHECK(s.did("lost_connection"));
  CHECK_FALSE(s.did("set_lock"));
  s.pass(100ms);
  s.answers("a@h", "set_lock", "true");
  CHECK(s.did("{register,name"));
}

TEST_CASE("global: after a loss, a companion grants no name that a member's own process has") {
  member_of s({"app@h", "b@h", "c@h"});
  s.feed(global::node_down{etf::atom("c@h")});
  auto const all_answer = [&](std::string const& request, std::string const& reply) {
    auto const asked = s.out;
    s.answers("app@h", request, reply);
    s.out = asked;
    s.answers("b@h", request, reply);
  };
  auto const lock = [&] {
    s.registers();
    s.answers("app@h", "get_known", "['m@h','b@h']");
    all_answer("set_lock", "true");
  };
  auto const registers_another = [&] {
    s.feed(global::request{2, global::request::what::register_name, *etf::parse("late"),
                           test::pid_of("m@h", 10)});
  };
  SUBCASE("a member that is lost meanwhile ends the round") {
    lock();
    s.answers("app@h", "whereis_name", "[undefined]");
    s.feed(global::node_down{etf::atom("b@h")});
    CHECK_FALSE(s.did("{register,name"));
    CHECK_FALSE(s.is_locked());
  }
  SUBCASE("a write that is repeated for a lost member spares a holder too") {
    lock();
    all_answer("whereis_name", "[undefined]");
    s.answers("app@h", "{register,name", "yes");
    s.feed(global::node_down{etf::atom("b@h")});
    s.answers("app@h", "get_known", "['m@h']");
    s.answers("app@h", "set_lock", "true");
    s.answers("app@h", "whereis_name", "[#Pid<app@h.5.0.7>]");
    CHECK_FALSE(s.did("{register,name"));
    CHECK_FALSE(s.is_locked());
  }
  SUBCASE("it is taken") {
    lock();
    all_answer("whereis_name", "[#Pid<b@h.5.0.7>]");
    CHECK_FALSE(s.did("{register,name"));
    CHECK_FALSE(s.is_locked());
  }
  SUBCASE("the row of a lost node is no claim") {
    lock();
    all_answer("whereis_name", "[#Pid<c@h.5.0.7>]");
    CHECK(s.did("{register,name"));
  }
  SUBCASE("a request that came meanwhile waits for its own lookup") {
    lock();
    auto const asked = s.out;
    registers_another();
    s.out = asked;
    all_answer("whereis_name", "[undefined]");
    CHECK(s.did("{register,name"));
    CHECK_FALSE(s.did("{register,late"));
  }
  SUBCASE("a member that does not answer delays one round") {
    lock();
    s.pass(500ms);
    all_answer("{register,name", "yes");
    registers_another();
    all_answer("set_lock", "true");
    CHECK(s.did("{register,late"));
  }
  SUBCASE("nobody is asked once the names have been compared") {
    s.pass(10s);
    lock();
    CHECK(s.did("{register,name"));
  }
}

TEST_CASE("global: a node that is about to be dropped gets no lock to write names") {
  member_of s({"app@h", "p@h", "q@h"});
  SUBCASE("it has lost the VM") { s.hears("p@h", "{lost_connection,'p@h',99,7,'app@h'}"); }
  SUBCASE("another member has lost it") { s.hears("q@h", "{lost_connection,'q@h',99,7,'p@h'}"); }
  CHECK(s.call("{set_lock,{global,x}}") == "false");
  CHECK(s.call("{set_lock,{other,x}}") == "true");
}

TEST_CASE("global: a name that this node lacks is unregistered on the other members") {
  member_of s({"a@h"});
  s.feed(global::request{1, global::request::what::unregister_name, *etf::parse("name")});
  s.answers("a@h", "set_lock", "true");
  CHECK(s.did("{unregister,name}"));
}

TEST_CASE("global: a join passes on only the rows of a former member that came after it left") {
  member_of s({"p@h"});
  s.call("{register,stale,#Pid<p@h.20.0.7>,none}");
  s.hears("p@h", "{remove_connection,'p@h'}");
  s.pass(10ms);
  s.call("{register,fresh,#Pid<p@h.21.0.7>,none}");
  REQUIRE(s.core.tables().names().size() == 2);
  s.feed(global::node_up{etf::atom("q@h"), 7});
  auto const session = s.my_tag();
  s.hears("q@h", init_connect_of("q@h"));
  s.pass(500ms);
  REQUIRE_FALSE(s.tag_of("q@h", "set_lock").empty());
  s.hears("q@h", "{" + s.tag_of("q@h", "set_lock") + ",true}", role::locker);
  s.hears("q@h", fmt::format("{{'$gen_cast',{{lock_set,#Pid<q@h.2.0.7>,true,[],{}}}}}", session));
  CHECK(s.did("{exchange,m@h,[{fresh,#Pid<p@h.21.0.7>,none}],"));
}

TEST_CASE("global: a locker that waits in a session that this node has dropped is refused, and reconnected") {
  member_of s({"p@h"});
  s.hears("p@h", "{'$gen_cast',{lock_set,#Pid<p@h.2.0.7>,true,[],5}}");
  CHECK(s.did("#Pid<p@h.2.0.7> | {lock_set,#Pid<m@h.2.0.7>,false,"));
  s.knows("p@h", "[]");
  s.knows("p@h", "[]");
  CHECK(s.did("disconnect p@h"));
}

TEST_CASE("global: a node that has dropped this one before their session began is reconnected") {
  member_of s({});
  s.feed(global::node_up{etf::atom("p@h")});
  s.hears("p@h", "{remove_connection,'p@h'}");
  s.knows("p@h", "[]");
  s.knows("p@h", "[]");
  CHECK(s.did("disconnect p@h"));
}

TEST_CASE("global: a node that hangs while it joins does not keep this one locked") {
  member_of s({});
  s.feed(global::node_up{etf::atom("p@h")});
  s.hears("p@h", init_connect_of("p@h"));
  s.pass(200ms);
  s.hears("p@h", "{" + s.tag_of("p@h", "set_lock") + ",true}", role::locker);
  REQUIRE(s.is_locked());
  s.pass(9s);
  CHECK(s.did("cancel_connect"));
  CHECK(s.did("del_lock"));
  CHECK_FALSE(s.is_locked());
}

TEST_CASE("global: a lock expires only if the locker of a node that is not a member holds it") {
  member_of s({"q@h"});
  bool expires = false;
  std::string requester = "[#Pid<p@h.9.0.7>,#Pid<x@h.2.0.7>]";
  SUBCASE("a stranger's locker") { expires = true; }
  SUBCASE("a member's locker") { s.join("p@h"); }
  SUBCASE("a process of the user") { requester = "#Pid<p@h.9.0.7>"; }
  REQUIRE(s.call("{set_lock,{global," + requester + "}}") == "true");
  s.pass(3s);
  CHECK(s.is_locked());
  s.pass(2s);
  CHECK(s.is_locked() != expires);
}

TEST_CASE("global: a member's locker loses its lock once its own node says that it is idle") {
  member_of s({"p@h"});
  std::string const idle = "{current_function,{global,loop_the_locker,1}}";
  std::string const lock = "{global,[#Pid<p@h.9.0.7>,#Pid<x@h.2.0.7>]}";
  REQUIRE(s.call("{set_lock," + lock + "}") == "true");
  for (auto const* const answer : {"{current_function,{global,lock_is_set,5}}", "{badrpc,undef}"}) {
    s.pass(4s);
    s.answers("p@h", "process_info", answer);
    CHECK(s.is_locked());
  }
  s.pass(4s);
  auto const late_tag = s.tag_of("p@h", "process_info");
  s.call("{del_lock," + lock + "}");
  s.call("{set_lock," + lock + "}");
  s.hears("p@h", "{" + late_tag + "," + idle + "}", role::registrar);
  CHECK(s.is_locked());
  s.pass(4s);
  s.answers("p@h", "process_info", idle);
  CHECK_FALSE(s.is_locked());
}

TEST_CASE("global: a companion dials what its VM knows, until it is connected") {
  member_of s({"app@h"});
  s.knows("app@h", "['m@h','x@h']");
  CHECK(s.did("connect x@h"));
  CHECK(s.core.missing_links().empty()); // It may be connecting just now.
  for (int i = 0; i < 10; ++i) {
    s.knows("app@h", "['m@h','x@h']");
    CHECK(s.did("connect x@h"));
  }
  CHECK(s.core.missing_links() == std::vector<global::missing_link>{{etf::atom("m@h"), etf::atom("x@h")}});
  s.join("x@h");
  CHECK(s.core.missing_links().empty());
  s.knows("app@h", "['m@h','x@h']");
  CHECK(s.out.empty());
}

TEST_CASE("global: a node that was disconnected on purpose is not redialled") {
  member_of s({"app@h", "x@h"});
  SUBCASE("here") {
    s.feed(global::keep_apart{etf::atom("x@h")});
    CHECK(s.did("{remora_names,x@h} | {apart,1,m@h}"));
  }
  SUBCASE("there") { s.hears("x@h", "{apart,1,'x@h'}", role::registrar); }
  s.feed(global::node_down{etf::atom("x@h")});
  s.knows("app@h", "['m@h','x@h']");
  CHECK(s.out.empty());
  s.join("x@h");
  s.feed(global::node_down{etf::atom("x@h")});
  s.knows("app@h", "['m@h','x@h']");
  CHECK(s.did("connect x@h"));
}

TEST_CASE("global: only with discovery are other members compared, and the VM connected") {
  member_of s({"app@h", "p@h"});
  s.knows("app@h", "['m@h']");
  CHECK(s.out.empty());
  s.pass(1min);
  CHECK(s.tag_of("p@h", "get_known").empty());
  s.feed(global::discovery_state{.running = true, .connects_app = true});
  s.knows("app@h", "['m@h']");
  CHECK(s.did("connect app@h to p@h"));
  s.knows("p@h", "['m@h','x@h']");
  CHECK(s.did("connect x@h"));
  s.knows("p@h", "['x@h']"); // It is in another partition.
  CHECK(s.out.empty());
}

TEST_CASE("global: the losses of a node that was paused cost no other node") {
  member_of s({"app@h", "b@h"});
  SUBCASE("a node that has just reconnected reports them") {
    s.feed(global::node_up{etf::atom("p@h")});
    s.hears("p@h", "{lost_connection,'p@h',99,7,'b@h'}");
    s.pass(200ms);
    CHECK(s.out.empty());
  }
  SUBCASE("a node that is still joining loses a member") {
    s.feed(global::node_up{etf::atom("p@h")});
    s.hears("p@h", init_connect_of("p@h"));
    s.hears("p@h", "{lost_connection,'p@h',99,7,'b@h'}");
    s.pass(200ms);
    CHECK_FALSE(s.did("lost_connection"));
    CHECK(s.core.tables().nodes.is_known(etf::atom("b@h")));
  }
  SUBCASE("this node was paused, and its VM reconnects at once") {
    for (auto const* const node : {"app@h", "b@h"}) s.feed(global::node_down{etf::atom(node)});
    s.pass(10ms);
    s.feed(global::node_up{etf::atom("app@h"), 7, true});
    s.hears("app@h", init_connect_of("app@h"));
    s.pass(95ms);
    CHECK_FALSE(s.did("lost_connection"));
  }
  SUBCASE("its VM hangs: it drops the VM, not the node that has lost it") {
    s.feed(global::app_state{.hangs = true});
    s.hears("b@h", "{lost_connection,'b@h',99,7,'app@h'}");
    s.pass(200ms);
    CHECK(s.did("{global_name_server,app@h} | {remove_connection"));
    CHECK(s.core.tables().nodes.is_known(etf::atom("b@h")));
  }
  SUBCASE("its VM hangs: it does not blame a node that it cannot dial") {
    s.feed(global::app_state{.hangs = true});
    s.hears("b@h", "{'$gen_cast',{new_nodes,'b@h',[],[],[{'x@h',8}],[]}}");
    s.feed(global::connect_result{etf::atom("x@h"), false});
    CHECK_FALSE(s.did("lost_connection"));
  }
}

TEST_CASE("global: while the dialler is behind, joins wait and registrations do not") {
  test::alone node;
  std::string const join = "{set_lock,{global,[#Pid<p@h.9.0.7>,#Pid<q@h.9.0.7>]}}";
  node.feed(global::discovery_state{.running = true, .is_behind = true});
  CHECK(node.call(join) == "false");
  CHECK(node.call("{set_lock,{global,#Pid<p@h.9.0.7>}}") == "true");
  node.call("{del_lock,{global,#Pid<p@h.9.0.7>}}");
  node.feed(global::discovery_state{.running = true});
  CHECK(node.call(join) == "true");
}

} // namespace global_healing_test
