// One core whose peers are played by hand: what it answers, what it refuses, and every limit that a peer can
// reach (protocol.md 7.2, 7.3, 7.6, 7.8).
#include "unit/global_alone.hpp"

#include "etf/parse.hpp"
#include "etf/print.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <string>
#include <vector>

namespace global_limits_test {

using namespace remora;
using namespace std::chrono_literals;
using etf::am;
using etf::make;
using etf::tup;
using global::role;
using test::alone;
using test::pid_of;

namespace {

std::string const p_init =
    "{'$gen_cast',{init_connect,{8,77},'p@h',{locker,no_longer_a_pid,[],#Pid<p@h.2.0.7>}}}";

} // namespace

TEST_CASE("global: calls of the name server are answered at once") {
  alone s;
  CHECK(s.call("{set_lock,{res,me}}") == "true");
  CHECK(s.call("{set_lock,{res,me}}", 10) == "true"); // the same requester: a second holder
  CHECK(s.call("{set_lock,{res,you}}", 11) == "false");
  CHECK(s.call("{del_lock,{res,you}}", 11) == "true");
  CHECK(s.call("{del_lock,{res,me}}") == "true");
  CHECK(s.call("{set_lock,{res,you}}", 11) == "false"); // the second holder has it yet
  CHECK(s.call("{del_lock,{res,me}}", 10) == "true");
  CHECK(s.call("{set_lock,{res,you}}", 11) == "true");
  CHECK(s.call("get_known") == "[]");
  CHECK(s.call("get_synced") == "[]");
  CHECK(s.call("get_protocol_version") == "8");
  CHECK(s.call("{register_ext,x,#Pid<p@h.9.0.7>,m,'p@h'}") == "yes");
  CHECK(s.call("get_names_ext") == "[{x,#Pid<p@h.9.0.7>,p@h}]");
  CHECK(s.call("{unregister,x}") == "ok");
  CHECK(s.call("get_names_ext") == "[]");
}

TEST_CASE("global: a name put in without the lock is undone without a word (lock_still_set)") {
  alone s;
  CHECK(s.call("{set_lock,{global,me}}", 9) == "true");
  CHECK(s.call("{register,foo,#Pid<p@h.20.0.7>,m}", 10) == "yes"); // not a holder
  CHECK(s.core.tables().names().size() == 0);
  CHECK(s.call("{register,foo,#Pid<p@h.20.0.7>,m}", 9) == "yes");
  CHECK(s.core.tables().names().size() == 1);
  CHECK(s.gets("{'$gen_cast',{new_nodes,'p@h',[{insert,{bar,#Pid<p@h.21.0.7>,m}}],[],[],[{vsn,8},{lock,{"
               "global,you}}]}}")
            .empty());
  CHECK(s.core.tables().names().size() == 1);
  s.gets("{'$gen_cast',{new_nodes,'p@h',[{insert,{bar,#Pid<p@h.21.0.7>,m}}],[],[],[{vsn,8},{lock,{global,me}}"
         "]}}");
  CHECK(s.core.tables().names().size() == 2);
  // The holder ends: what comes late for its lock is not done; a lock that is given back opens it again.
  s.feed(global::watched_ended{role::name_server, pid_of("p@h", 9)});
  CHECK(s.call("{register,late,#Pid<p@h.22.0.7>,m}", 9) == "yes");
  CHECK(s.core.tables().names().size() == 2);
  CHECK(s.call("{set_lock,{global,x}}") == "true");
  CHECK(s.call("{del_lock,{global,x}}") == "true");
  CHECK(s.call("{register,free,#Pid<p@h.22.0.7>,m}", 9) == "yes");
  CHECK(s.core.tables().names().size() == 3);
}

TEST_CASE("global: lock ids list the lockers in the order of pids, not of their nodes") {
  alone s;
  s.feed(global::node_up{etf::atom("p@h")});
  s.gets("{'$gen_cast',{init_connect,{8,77},'p@h',{locker,no_longer_a_pid,[],#Pid<p@h.1.0.7>}}}");
  s.now += 1s;
  s.feed(global::tick{});
  CHECK(s.sent("set_lock").find("{set_lock,{global,[#Pid<p@h.1.0.7>,#Pid<m@h.2.0.7>]}}") !=
        std::string::npos);
}

TEST_CASE("global: hidden connections hear nothing and leave nothing") {
  alone s;
  CHECK(s.gets(p_init).empty()); // no nodeup came: the connection is hidden
  s.feed(global::node_up{etf::atom("p@h")});
  CHECK(s.joining() == 0);
}

// OTP 27 unregisters all names of a node whose ack comes late, and nobody can know whether it will.
TEST_CASE("global: an init_connect is not acknowledged") {
  alone s;
  s.feed(global::node_up{etf::atom("p@h")});
  s.gets(p_init);
  CHECK(s.joining() == 1);
  CHECK(s.sent("init_connect_ack").empty());
}

TEST_CASE("global: out of step, one cancel, silence of 100 to 300 ms, then one fresh attempt") {
  for (auto const* const trouble : {"{cancel_connect,'p@h',MINE}", "{init_connect_ack,'p@h',1,2}"}) {
    CAPTURE(trouble);
    alone s;
    s.feed(global::node_up{etf::atom("p@h")});
    auto const mine = s.my_tag();
    REQUIRE(mine > 0);
    s.gets(p_init);
    CHECK(s.joining() == 1);
    std::string text = trouble;
    if (auto const at = text.find("MINE"); at != std::string::npos) text.replace(at, 4, std::to_string(mine));
    s.gets(text);
    CHECK(s.out.size() <= 2);
    CHECK(s.gets("{init_connect_ack,'p@h',3,4}").empty()); // late ones are ignored
    CHECK(s.gets("{cancel_connect,'p@h',5}").empty());
    CHECK(s.gets(p_init).empty()); // remembered
    auto const quiet = *s.core.next_deadline() - s.now;
    CHECK(quiet >= 100ms);
    CHECK(quiet <= 300ms);
    s.now += quiet;
    s.feed(global::tick{});
    CHECK(s.my_tag() > mine);
    CHECK(s.joining() == 1);
  }
}

TEST_CASE("global: what has another shape is logged once and changes nothing") {
  alone s;
  s.feed(global::node_up{etf::atom("p@h")});
  for (auto const* const text :
       {"x",
        "{}",
        "1",
        "{'$gen_call',x,y}",
        "{'$gen_call',{1,2},get_known}",
        "{'$gen_cast',x}",
        "{'$gen_cast',{}}",
        "{'$gen_cast',{init_connect,1,2,3}}",
        "{'$gen_cast',{init_connect,{8,1},'p@h',{locker,x,[],y}}}",
        "{'$gen_cast',{lock_set,1,2,3,4}}",
        "{'$gen_cast',{exchange,1,2,3,4}}",
        "{'$gen_cast',{exchange,'p@h',[1|2],[],3}}",
        "{'$gen_cast',{resolved,1,2,3,4,5,6}}",
        "{'$gen_cast',{new_nodes,1,2,3,4,5}}",
        "{'$gen_cast',{new_nodes,'p@h',[x,{insert,y},{insert,{a,b,c}}],[z],[1,{x,y}],[w]}}",
        "{'$gen_cast',{in_sync,1,2}}",
        "{lost_connection,1,2,3,4}",
        "{lost_connection,a,b,c,d}",
        "{remove_connection,1}",
        "{init_connect_ack,1,2,3}",
        "{cancel_connect,1,2}",
        "{'$gen_call',{#Pid<p@h.9.0.7>,t},{set_lock,x}}",
        "{'$gen_call',{#Pid<p@h.9.0.7>,t},{register,a,b,c}}",
        "{'$gen_call',{#Pid<p@h.9.0.7>,t},{sync,[]}}"}) {
    CAPTURE(text);
    s.gets(text);
    CHECK(s.notices() <= 1);
    s.gets(text);
    CHECK(s.notices() == 0);
  }
  CHECK(s.core.tables().names().size() == 0);
  CHECK(s.core.tables().locks().size() == 0);
}

TEST_CASE("global: limits in bytes, of all names and of all locks together") {
  // A name like n0 takes 4 bytes, a method like m 3; a resource like r0 and a requester like x as many.
  alone s({.limit = {.names_bytes_max = 3 * 7, .locks_bytes_max = 3 * 7}});
  for (int i = 0; i < 10; ++i) s.call(fmt::format("{{register,n{},#Pid<p@h.{}.0.7>,m}}", i, 20 + i));
  CHECK(s.core.tables().names().size() == 3);
  CHECK(s.core.tables().names().bytes() == 3 * 7);
  s.call("{register,n0,#Pid<p@h.20.0.7>,long}"); // in the place of what was there
  CHECK(s.core.tables().names().bytes() == 3 * 7);
  s.call("{unregister,n0}");
  CHECK(s.call("{register,long,#Pid<p@h.20.0.7>,m}") == "yes"); // answered as by OTP, and not put in
  CHECK(s.core.tables().names().size() == 2);
  s.call("{register,n5,#Pid<p@h.20.0.7>,m}");
  CHECK(s.core.tables().names().size() == 3);
  s.feed(global::watched_ended{role::name_server, pid_of("p@h", 20)});
  CHECK(s.core.tables().names().bytes() == 2 * 7);

  for (int i = 0; i < 10; ++i) s.call(fmt::format("{{set_lock,{{r{},x}}}}", i));
  CHECK(s.core.tables().locks().size() == 3);
  CHECK(s.call("{del_lock,{r0,x}}") == "true");
  CHECK(s.call("{set_lock,{long,x}}") == "false");
  CHECK(s.call("{set_lock,{r9,x}}") == "true");
  CHECK(s.core.tables().locks().bytes() == 3 * 7);
}

TEST_CASE("global: an init_connect that could wait for its session has a limit") {
  auto const cast = *etf::parse(p_init);
  std::size_t const size = cast->element(1)->bytes().size();
  for (std::size_t const above : {0U, 1U}) {
    global::options o;
    o.limit.early_bytes_max = size - above;
    alone s(o);
    s.gets(p_init);
    CHECK(s.notices() == above);
  }
}

TEST_CASE("global: the names of a process, taken away in any order, and listed in the order they came in") {
  global::names_table table;
  auto const name = [](int i) { return make(i); };
  auto const p = pid_of("p@h", 1);
  for (int i = 0; i < 6; ++i)
    table.put({.name = name(i), .pid = i == 4 ? pid_of("p@h", 2) : p, .method = make(am("m"))});
  table.put({.name = name(1), .pid = pid_of("p@h", 2), .method = make(am("m"))}); // moves
  CHECK(table.of(p) == std::vector{name(0), name(2), name(3), name(5)});
  CHECK(table.of(pid_of("p@h", 2)) == std::vector{name(4), name(1)});
  CHECK(table.erase(*name(3)));
  CHECK(table.erase(*name(0)));
  CHECK_FALSE(table.erase(*name(0)));
  CHECK(table.of(p) == std::vector{name(2), name(5)});
  CHECK(table.erase(*name(5)));
  CHECK(table.erase(*name(2)));
  CHECK_FALSE(table.has_any(p));
  CHECK(table.of(p).empty());
  std::vector<etf::term> left;
  for (auto const& e : table) left.push_back(e.name);
  CHECK(left == std::vector{name(1), name(4)});
}

TEST_CASE("global: limits") {
  global::options o;
  o.limit = {.names_max = 3,
             .locks_max = 3,
             .holders_max = 2,
             .lost_max = 4,
             .nodes_max = 3,
             .requests_max = 2,
             .round_requests_max = 2,
             .complaints_max = 5};
  alone s(o);
  SUBCASE("names") {
    for (int i = 0; i < 10; ++i) s.call(fmt::format("{{register,n{},#Pid<p@h.{}.0.7>,m}}", i, 20 + i));
    CHECK(s.core.tables().names().size() == 3);
    CHECK(s.call("{register,n0,#Pid<p@h.99.0.7>,m}") == "yes"); // replaced, not added
    CHECK(s.core.find(*make(am("n0")))->pid.id == 99);
  }
  SUBCASE("locks and holders") {
    for (int i = 0; i < 10; ++i) s.call(fmt::format("{{set_lock,{{r{},x}}}}", i));
    CHECK(s.core.tables().locks().size() == 3);
    CHECK(s.call("{set_lock,{r0,x}}", 10) == "true");
    CHECK(s.call("{set_lock,{r0,x}}", 11) == "false");
  }
  SUBCASE("lost connections") {
    for (int i = 0; i < 50; ++i) s.gets(fmt::format("{{lost_connection,a{}@h,1,{},b@h}}", i, i));
    CHECK(s.core.remembered_losses() == 4);
    s.now += 2h;
    s.feed(global::tick{});
    CHECK(s.core.remembered_losses() == 0);
  }
  SUBCASE("sessions, known nodes") {
    for (int i = 0; i < 10; ++i) s.feed(global::node_up{etf::atom(fmt::format("p{}@h", i))});
    CHECK(s.core.sessions() == 3);
    s.gets("{'$gen_cast',{new_nodes,'p@h',[],[],[{'a@h',8},{'b@h',8},{'c@h',8},{'d@h',8}],[{vsn,8},{lock,{"
           "global,x}}]}}");
    CHECK(s.core.tables().nodes.known().size() == 3);
  }
  SUBCASE("requests of ours") {
    s.call("{set_lock,{global,somebody}}"); // they have to wait
    std::size_t busy = 0;
    for (std::uint64_t i = 0; i < 10; ++i) {
      s.feed(global::request{.id = i,
                             .wanted = global::request::what::register_name,
                             .name = make(i),
                             .pid = pid_of("m@h", 50)});
      if (!s.sent("busy").empty()) ++busy;
    }
    CHECK(busy == 8);
  }
  SUBCASE("complaints") {
    std::size_t n = 0;
    for (auto const* const text :
         {"x", "{'$gen_cast',x}", "{'$gen_call',x,y}", "{init_connect_ack,1}", "{cancel_connect,1}",
          "{lost_connection,1}", "{'$gen_cast',{in_sync,1,2}}"}) {
      s.gets(text);
      n += s.notices();
    }
    CHECK(n == 5);
  }
}

TEST_CASE("global: a callback decides in time, and lowest_pid when it does not; later words are not heard") {
  for (bool const late : {false, true}) {
    CAPTURE(late);
    alone s;
    global::policy const by{.how = global::policy::kind::callback, .nodes = {}, .callback = 5};
    auto const ours = pid_of("m@h", 50);
    auto const theirs = pid_of("p@h", 60);
    s.feed(global::request{.id = 1,
                           .wanted = global::request::what::register_name,
                           .name = make(am("foo")),
                           .pid = ours,
                           .method = by});
    s.feed(global::resolve_request{9, global::method_of(by.how), make(am("foo")), theirs, ours});
    REQUIRE(s.out.size() == 1);
    auto const asked = std::get<global::ask_callback>(s.out.front());
    CHECK(asked.callback == 5);
    CHECK(*s.core.next_deadline() - s.now == 1000ms);
    if (late) {
      s.now += 1000ms;
      s.feed(global::tick{});
      CHECK(s.sent("resolution 9") == "resolution 9 | #Pid<m@h.50.0.7>");
    }
    s.feed(global::callback_answer{asked.id, theirs});
    CHECK(s.sent("resolution 9") == (late ? "" : "resolution 9 | #Pid<p@h.60.0.7>"));
  }
}

TEST_CASE("global: a native node can have this one rejoin") {
  alone s;
  s.feed(global::node_up{etf::atom("p@h")});
  s.gets("{'$gen_cast',{new_nodes,'q@h',[],[],[{'p@h',8}],[]}}");
  s.gets("{'$gen_cast',{in_sync,'p@h',true}}");
  SUBCASE("rejoin") {
    s.registrar_gets("{rejoin,1,'p@h'}");
    CHECK(!s.sent("init_connect").empty());
    CHECK(s.sent("rejoin").empty());
    CHECK(s.core.tables().nodes.known().empty());
    CHECK(s.registrar_gets("{rejoin,1,'p@h'}").empty()); // Both have begun.
    CHECK(s.gets(p_init).empty());
    CHECK(s.joining() == 1);
  }
  SUBCASE("what is not understood, or of nobody, changes nothing") {
    for (auto const* const text :
         {"{rejoin,2,'p@h'}", "{rejoin,1,'z@h'}", "{rejoin,1,7}", "{compare_with,7}"})
      CHECK(s.registrar_gets(text).empty());
    CHECK(s.core.tables().nodes.known().size() == 1);
  }
}

// An OTP node p, up, whose answers to get_known a test gives. It does not hear what native nodes compare.
namespace {
struct asks_p : alone {
  std::uint64_t tag() const {
    for (auto const& e : out)
      if (auto const* const s = std::get_if<global::send>(&e))
        if (s->message->element(2) && s->message->element(2)->is_atom("get_known"))
          return *s->message->element(1)->element(1)->unsigned_integer();
    return 0;
  }
  bool is_asked() {
    for (int i = 0; i < 4 && tag() == 0; ++i) sleep();
    return tag() != 0;
  }
  void answers(std::string const& nodes) { registrar_gets(fmt::format("{{{},{}}}", tag(), nodes)); }
  void answers_twice(std::string const& nodes) {
    REQUIRE(is_asked());
    answers(nodes);
    REQUIRE(is_asked());
    answers(nodes);
  }
  bool connects_anew() const {
    return !sent("disconnect p@h").empty() &&
           sent("remove_connection") ==
               "name_server (noconnect) -> {global_name_server,p@h} | {remove_connection,m@h}";
  }
};
} // namespace

TEST_CASE("global: a node that we count in and that does not count us in is connected anew") {
  asks_p s;
  s.gets("{'$gen_cast',{new_nodes,'q@h',[],[],[{'p@h',8}],[]}}");
  s.feed(global::node_up{etf::atom("p@h")});
  SUBCASE("no sign of it: nobody is asked") { CHECK_FALSE(s.is_asked()); }
  SUBCASE("he began a session, and heard of us then") {
    s.gets(p_init);
    s.gets("{'$gen_cast',{in_sync,'p@h',true}}");
    REQUIRE(s.is_asked()); // for he says that, too, when he has been told to drop us meanwhile
    s.answers("['m@h']");
    CHECK_FALSE(s.is_asked());
  }
  SUBCASE("he began a session") {
    s.gets(p_init);
    REQUIRE(s.is_asked());
    SUBCASE("and knows us") {
      s.answers("['x@h','m@h']");
      CHECK_FALSE(s.is_asked());
    }
    SUBCASE("and does not know us, and then does") {
      s.answers("['x@h']");
      REQUIRE(s.is_asked());
      s.answers("['x@h','m@h']");
      CHECK(s.out.empty());
      CHECK_FALSE(s.is_asked());
    }
    SUBCASE("and does not know us, twice") {
      s.answers_twice("['x@h']");
      CHECK(s.connects_anew());
      CHECK(s.core.tables().nodes.known().empty());
      s.feed(global::node_down{etf::atom("p@h")});
      CHECK(s.sent("lost_connection").empty()); // it is meant
      CHECK_FALSE(s.sent("connect p@h").empty());
      SUBCASE("and joins") {
        s.feed(global::connect_result{etf::atom("p@h"), true});
        s.feed(global::node_up{etf::atom("p@h")});
        CHECK_FALSE(s.sent("init_connect").empty());
        s.gets(p_init);
        CHECK(s.joining() == 1);
        s.feed(global::node_down{etf::atom("p@h")});
        CHECK(s.sent("connect").empty());
      }
      SUBCASE("or cannot be reached: all others are to drop it") {
        s.gets("{'$gen_cast',{new_nodes,'q@h',[],[],[{'q@h',8}],[]}}");
        s.feed(global::connect_result{etf::atom("p@h"), false});
        CHECK_FALSE(s.sent("lost_connection").empty());
      }
    }
    SUBCASE("and gives an answer of another shape") {
      s.answers("none");
      CHECK(s.notices() == 1);
    }
    SUBCASE("and is lost before it answers") {
      auto const tag = s.tag();
      s.feed(global::node_down{etf::atom("p@h")});
      CHECK(s.registrar_gets(fmt::format("{{{},[]}}", tag)).empty());
    }
  }
}

TEST_CASE("global: a node that counts us in and that we do not know is connected anew") {
  asks_p s;
  s.feed(global::node_up{etf::atom("p@h")});
  SUBCASE("it knows us when we begin a session, and tells of it") {
    s.gets("{'$gen_cast',{in_sync,'p@h',true}}");
    s.answers_twice("['m@h']");
    CHECK(s.connects_anew());
  }
  SUBCASE("neither knows the other, and the session is gone") {
    s.gets("{'$gen_cast',{in_sync,'p@h',true}}");
    s.answers_twice("[]");
    CHECK(s.connects_anew());
  }
  SUBCASE("it takes no part in this: our session stays without an answer") {
    REQUIRE(s.is_asked());
    s.answers("[]");
    CHECK_FALSE(s.is_asked());
  }
  SUBCASE("the session goes on: it waits for its turn at the lock") {
    s.gets(p_init);
    CHECK(s.joining() == 1);
    CHECK_FALSE(s.is_asked());
  }
}

TEST_CASE("global: a node that never fits is let be after redials_max") {
  asks_p s;
  unsigned redials = 0;
  for (unsigned i = 0; i < 2 * global::redials_max; ++i) {
    s.feed(global::node_up{etf::atom("p@h")});
    s.gets("{'$gen_cast',{in_sync,'p@h',true}}");
    for (int twice = 0; twice < 2 && s.is_asked(); ++twice) s.answers("['m@h']");
    if (!s.connects_anew()) break;
    ++redials;
    s.feed(global::node_down{etf::atom("p@h")});
    s.feed(global::connect_result{etf::atom("p@h"), true});
  }
  CHECK(redials == global::redials_max);
}

// Of b, which all others know, too.
namespace {
struct knows_b : alone {
  knows_b() {
    gets("{'$gen_cast',{new_nodes,'p@h',[],[],[{'a@h',8},{'b@h',8},{'c@h',8}],[{vsn,8},{lock,{global,x}}]}}");
    feed(global::node_up{b});
    now += 1s;
  }
  std::vector<std::string> hears(std::string_view speaker, std::string const& text) {
    return feed(global::message{role::name_server, *etf::parse(text), etf::atom(speaker)});
  }
  std::size_t known() const { return core.tables().nodes.known().size(); }
  etf::atom const b{"b@h"};
};
} // namespace

TEST_CASE("global: lost_connection is relayed once, and drops the lost node") {
  knows_b s;
  CHECK(s.gets("{lost_connection,'a@h',99,7,'b@h'}").empty()); // b may have ended
  s.wait_until_noticed();
  CHECK(s.sent("remove_connection") ==
        "name_server (noconnect) -> {global_name_server,b@h} | {remove_connection,m@h}");
  CHECK_FALSE(s.sent("{global_name_server,c@h} | {lost_connection,a@h,99,7,b@h}").empty());
  CHECK(s.sent("{global_name_server,a@h} | {lost_connection").empty());
  CHECK(s.known() == 2);
  CHECK(s.gets("{lost_connection,'a@h',99,7,'b@h'}").empty());
  CHECK(s.gets("{lost_connection,'a@h',99,6,'b@h'}").empty());
  s.wait_until_noticed();
  CHECK(s.out.empty());
  CHECK(s.feed(global::node_down{s.b}).empty()); // it was to go: silent
  s.gets("{remove_connection,'c@h'}");
  CHECK_FALSE(s.sent("disconnect c@h").empty());
  CHECK(s.known() == 1);
  s.feed(global::node_down{etf::atom("a@h")});
  CHECK(s.core.tables().nodes.known().empty());
}

TEST_CASE("global: however many report a node that has ended, one report is passed on") {
  knows_b s;
  s.feed(global::node_down{s.b});
  s.now += 50ms;
  s.hears("a@h", "{lost_connection,'a@h',99,7,'b@h'}");
  s.wait_until_noticed();
  REQUIRE(s.out.size() == 1); // It is not this node's own, which every OTP node would pass on.
  CHECK_FALSE(s.sent("{global_name_server,c@h} | {lost_connection,a@h,99,7,b@h}").empty());
  s.now += 2s;
  s.feed(global::tick{});
  s.hears("a@h", "{lost_connection,'d@h',98,1,'b@h'}");
  s.wait_until_noticed();
  CHECK(s.out.empty());
}

TEST_CASE("global: of a node that has ended only those hear who have not noticed it") {
  knows_b s;
  s.hears("a@h", "{lost_connection,'a@h',99,7,'b@h'}");
  CHECK(s.feed(global::node_down{s.b}).empty());
  CHECK(s.known() == 2);
  SUBCASE("one has not") {
    s.wait_until_noticed();
    CHECK(s.out.size() == 1); // once, though two have lost b
    CHECK(s.sent("lost_connection")
              .starts_with("name_server (noconnect) -> {global_name_server,c@h} | {lost_connection,"));
  }
  SUBCASE("all have: one dropped it because of the other, and said no more than that") {
    s.hears("c@h", "{lost_connection,'a@h',99,7,'b@h'}");
    s.wait_until_noticed();
    CHECK(s.out.empty());
  }
  SUBCASE("it has joined again, and loses its next connection within a second") {
    s.wait_until_noticed();
    s.gets("{'$gen_cast',{new_nodes,'p@h',[],[],[{'b@h',8}],[{vsn,8},{lock,{global,x}}]}}");
    s.feed(global::node_up{s.b});
    s.now += 50ms;
    s.hears("a@h", "{lost_connection,'a@h',99,8,'b@h'}");
    s.wait_until_noticed();
    CHECK_FALSE(s.sent("{global_name_server,b@h} | {remove_connection,m@h}").empty());
  }
  SUBCASE("it is back before: nobody is to drop it") {
    s.now += 50ms;
    s.gets("{'$gen_cast',{new_nodes,'p@h',[],[],[{'b@h',8}],[{vsn,8},{lock,{global,x}}]}}");
    s.hears("c@h", "{lost_connection,'c@h',98,1,'b@h'}"); // its last connection
    s.now += 200ms;
    s.feed(global::tick{});
    CHECK(s.sent("lost_connection").empty());
    CHECK(s.sent("remove_connection").empty());
  }
}

TEST_CASE("global: who lost the application's VM is left, unless the VM has ended; and never the VM") {
  alone s;
  s.gets("{'$gen_cast',{new_nodes,'p@h',[],[],[{'app@h',8},{'b@h',8}],[{vsn,8},{lock,{global,x}}]}}");
  s.feed(global::node_up{etf::atom("app@h"), 7, true});
  s.feed(global::node_up{etf::atom("b@h")});
  s.now += 1s;
  s.gets("{lost_connection,'app@h',99,7,'m@h'}"); // of an earlier connection
  CHECK(s.sent("remove_connection").empty());
  s.gets("{lost_connection,'b@h',99,7,'app@h'}");
  CHECK(s.sent("remove_connection").empty()); // both may see the same end
  SUBCASE("it lives") {
    s.wait_until_noticed();
    CHECK(s.sent("remove_connection") ==
          "name_server (noconnect) -> {global_name_server,b@h} | {remove_connection,m@h}");
    s.feed(global::node_down{etf::atom("app@h")});
  }
  SUBCASE("it has ended") {
    s.feed(global::node_down{etf::atom("app@h")});
    s.wait_until_noticed();
    CHECK(s.sent("remove_connection").empty());
    CHECK(s.core.tables().nodes.is_known(etf::atom("b@h")));
  }
  s.gets("{lost_connection,'p@h',99,7,'app@h'}"); // it is gone: an end as any other
  s.wait_until_noticed();
  CHECK(s.sent("remove_connection").empty());
}

} // namespace global_limits_test
