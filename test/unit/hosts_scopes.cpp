// Native scopes in whole nodes without a network, as an application asks for them: the host of the core, its door, and the
// stream to the VM. What the core decides is in scope_names.cpp.
#include "door/install.hpp"
#include "etf/print.hpp"
#include "support/frames.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <map>
#include <memory>
#include <string>

namespace hosts_scopes_test {

using namespace remora;
using namespace remora::test;
using namespace std::chrono_literals;

namespace {

class nodes {
public:
  explicit nodes(std::vector<std::string> const& names) : w_(1) {
    for (auto const& n : names) services_.emplace(n, door::install(w_.add(n), {.version = "1.2.3"}));
    for (auto const& x : names)
      for (auto const& y : names)
        if (x < y) w_.at(x).connect(etf::atom(y));
    w_.pass(50ms);
  }
  world& w() { return w_; }
  door::installed& at(std::string const& n) { return services_.at(n); }

  // As a process of that node.
  std::string ask(std::string const& where, std::string const& request) {
    auto const said = std::make_shared<std::string>("still waiting");
    w_.spawn(w_.at(where), [said, where, q = t(request)](node::self me) -> node::task<> {
      auto const answer = co_await me.call({"remora", where}, q, 100s);
      *said = answer ? etf::print(*answer) : "failed: " + etf::print(answer.error().reason);
    });
    w_.pass(20ms);
    return *said;
  }
  std::string process(std::string const& where) { // one that waits for ever
    auto const pid = w_.spawn(w_.at(where), [](node::self me) -> node::task<> { co_await me.receive(); });
    return etf::print(etf::make(pid));
  }

private:
  world w_;
  std::map<std::string, door::installed> services_;
};

} // namespace

TEST_CASE("hosts: a native scope among nodes, by the door") {
  nodes n({"a@h", "b@h"});
  for (auto const* const at : {"a@h", "b@h"}) CHECK(n.ask(at, "{scopes,{start,s,#{grace=>1000}}}") == "ok");
  CHECK(n.ask("a@h", "{scopes,{start,s,#{}}}") == "running");
  CHECK(n.ask("a@h", "{scopes,list}") == "{ok,[s]}");
  auto const pid = n.process("a@h");
  auto const other = n.process("b@h");
  CHECK(n.ask("a@h", fmt::format("{{put_name,s,k,{},blue,arbitrated}}", pid)) == "ok");
  CHECK(n.ask("b@h", "{scopes,{find,s,k}}") == fmt::format("{{ok,{},blue}}", pid));
  CHECK(n.ask("b@h", fmt::format("{{put_name,s,k,{},red,eventual}}", other)) ==
        fmt::format("{{taken,{}}}", pid));
  CHECK(n.ask("b@h", fmt::format("{{put_member,s,g,{},red}}", other)) == "ok");
  CHECK(n.ask("a@h", fmt::format("{{put_member,s,g,{},blue}}", pid)) == "ok");
  CHECK(n.ask("a@h", "{scopes,{members,s,g}}") == fmt::format("{{ok,[{{{},red}},{{{},blue}}]}}", other, pid));
  CHECK(n.ask("a@h", "{scopes,{keys,s,0,1}}") == fmt::format("{{ok,[{{name,k,{},blue}}],1}}", pid));
  CHECK(n.ask("a@h", "{drop_name,s,k}") == "ok");
  CHECK(n.ask("b@h", "{scopes,{find,s,k}}") == "not_found");
  // So many are looked at, also where all have gone.
  CHECK(n.ask("a@h", "{scopes,{keys,s,0,1}}") == "{ok,[],1}");
  CHECK(n.ask("a@h", "{drop_name,s,k}") == "{error,not_there}");
  CHECK(n.ask("b@h", "{scopes,{stop,s}}") == "ok");
  CHECK(n.ask("a@h", "{scopes,{members,s,g}}") == fmt::format("{{ok,[{{{},blue}}]}}", pid));
}

TEST_CASE("hosts: a process of the node loses its names at its end") {
  nodes n({"a@h", "b@h"});
  for (auto const* const at : {"a@h", "b@h"}) n.ask(at, "{scopes,{start,s,#{}}}");
  auto const pid = n.process("a@h");
  CHECK(n.ask("a@h", fmt::format("{{put_name,s,k,{},[],arbitrated}}", pid)) == "ok");
  n.w().at("a@h").send(*t(pid)->as_pid(), t("end"));
  n.w().pass(20ms);
  CHECK(n.ask("b@h", "{scopes,{find,s,k}}") == "not_found");
}

// As a VM's map or list may be: equal terms are equal keys, however they are written.
TEST_CASE("hosts: a key is found by any spelling of it") {
  nodes n({"a@h"});
  n.ask("a@h", "{scopes,{start,s,#{}}}");
  auto const pid = n.process("a@h");
  CHECK(n.ask("a@h", fmt::format("{{put_name,s,#{{b=>1,a=>2}},{},[],arbitrated}}", pid)) == "ok");
  CHECK(n.ask("a@h", fmt::format("{{put_member,s,#{{b=>1,a=>2}},{},[]}}", pid)) == "ok");
  for (auto const* const key : {"#{b=>1,a=>2}", "#{a=>2,b=>1}"}) {
    CHECK(n.ask("a@h", fmt::format("{{scopes,{{find,s,{}}}}}", key)) == fmt::format("{{ok,{},[]}}", pid));
    CHECK(n.ask("a@h", fmt::format("{{scopes,{{members,s,{}}}}}", key)) ==
          fmt::format("{{ok,[{{{},[]}}]}}", pid));
  }
}

// c is connected and has yet to say whether it takes part: nobody else can say that for it.
TEST_CASE("hosts: who else says that a node has no native scopes is not believed") {
  nodes n({"a@h", "b@h"});
  n.w().raw("c@h").dial("a@h");
  n.w().pass(20ms);
  n.ask("a@h", "{scopes,{start,s,#{}}}");
  auto const x = n.w().probe(n.w().at("b@h"));
  n.w().as(x).send({"remora_scopes", "a@h"}, t("{'DOWN',#Ref<b@h.50.1>,process,{remora_scopes,c@h},noproc}"));
  n.w().pass(20ms);
  CHECK(n.ask("a@h", fmt::format("{{put_name,s,k,{},[],arbitrated}}", n.process("a@h"))) == "still waiting");
}

TEST_CASE("hosts: a scope that is started again and again leaves nothing at other nodes") {
  nodes n({"a@h", "b@h"});
  n.ask("b@h", "{scopes,{start,s,#{}}}");
  for (int i = 0; i < 20; ++i) {
    n.ask("a@h", "{scopes,{start,s,#{}}}");
    n.ask("a@h", "{scopes,{stop,s}}");
  }
  CHECK(n.w().at("b@h").find_registered("remora_scopes")->watchers.all().size() <= 1);
  CHECK(n.w().at("a@h").find_registered("remora_scopes")->monitors.all().size() <= 1);
}

// A VM that has lost its companion, or a part of the stream, was told by nobody else.
TEST_CASE("hosts: who begins to follow hears which nodes are away") {
  nodes n({"a@h", "b@h"});
  for (auto const* const node : {"a@h", "b@h"}) n.ask(node, "{scopes,{start,s,#{}}}");
  CHECK(n.ask("b@h", fmt::format("{{put_name,s,k,{},[],arbitrated}}", n.process("b@h"))) == "ok");
  n.w().pass(1s);
  n.w().cut("a@h", "b@h");
  n.w().run();
  auto const heard = std::make_shared<std::string>();
  n.w().spawn(n.w().at("a@h"), [heard](node::self me) -> node::task<> {
    (void)co_await me.call({"remora", "a@h"}, t("mirror"), 10s);
    while (true) *heard += etf::print(*co_await me.receive());
  });
  n.w().run();
  CHECK(heard->find("{unreachable,s,b@h,b@h,true}") != std::string::npos);
}

TEST_CASE("hosts: a node without the scope, and one that starts it later") {
  nodes n({"a@h", "b@h", "c@h"});
  n.ask("a@h", "{scopes,{start,s,#{}}}");
  n.ask("b@h", "{scopes,{start,t,#{}}}");
  auto const pid = n.process("a@h");
  auto const before = n.w().now();
  CHECK(n.ask("a@h", fmt::format("{{put_name,s,k,{},[],arbitrated}}", pid)) == "ok");
  CHECK(n.w().now() - before < 100ms); // nobody is waited for
  n.ask("b@h", "{scopes,{start,s,#{}}}");
  CHECK(n.ask("b@h", "{scopes,{find,s,k}}") == fmt::format("{{ok,{},[]}}", pid));
  CHECK(n.ask("c@h", "{scopes,{find,s,k}}") == "{error,{no_scope,s}}");
}

// The first request of a reaches b before b has any scope, and a replaces the monitor that would have said so.
TEST_CASE("hosts: two nodes that start their scopes while packets are late see each other's entries") {
  nodes n({"a@h", "b@h"});
  n.w().stall("b@h", "a@h", true);
  n.ask("a@h", "{scopes,{start,s,#{}}}");
  n.ask("b@h", "{scopes,{start,s,#{}}}");
  n.ask("b@h", "{scopes,{start,t,#{}}}");
  n.ask("a@h", "{scopes,{start,t,#{}}}");
  n.w().stall("b@h", "a@h", false);
  n.w().pass(1s);
  auto const pid = n.process("b@h");
  CHECK(n.ask("b@h", fmt::format("{{put_name,s,k,{},[],arbitrated}}", pid)) == "ok");
  CHECK(n.ask("a@h", "{scopes,{find,s,k}}") == fmt::format("{{ok,{},[]}}", pid));
}

TEST_CASE("hosts: what is no request of native scopes, and what is beyond a limit") {
  nodes n({"a@h"});
  CHECK(n.ask("a@h", "{scopes,{start,s,#{grace=>-1}}}") ==
        R"({error,{option,grace,<<"-1 is out of range; 0 to 3600000 ms">>}})");
  n.ask("a@h", "{scopes,{start,s,#{}}}");
  auto const pid = n.process("a@h");
  for (auto const* const wrong :
       {"{scopes,x}", "{scopes,{find,s}}", "{scopes,{keys,s,a,1}}", "{scopes,{restore,s,[x]}}",
        "{scopes,{ended,x}}", "{put_name,s,k,x,[],arbitrated}", "{put_member,1,k,x,[]}"})
    CHECK_MESSAGE(n.ask("a@h", wrong) == "{error,badarg}", wrong);
  for (auto const* const how :
       {"x", "{from,x}", "{fenced,x}", "{fenced,0}", "{fenced,9223372036854775808}", "{x,1}"})
    CHECK(n.ask("a@h", fmt::format("{{put_name,s,k,{},[],{}}}", pid, how)) == "{error,badarg}");
  CHECK(n.ask("a@h", fmt::format("{{put_name,s,f,{},[],{{fenced,7}}}}", pid)) == "ok");
  CHECK(n.ask("a@h", fmt::format("{{put_name,s,f,{},[],{{from,{}}}}}", pid, pid)) == "ok");
  CHECK(n.ask("a@h", fmt::format("{{put_name,u,k,{},[],arbitrated}}", pid)) == "{error,{no_scope,u}}");
  CHECK(n.ask("a@h", "{put_name,s,k,#Pid<x@h.1.0.1>,[],arbitrated}") == "{error,not_local}");
  for (int i = 1; i < 256; ++i) n.at("a@h").scopes.start(fmt::format("s{}", i), {});
  CHECK(n.ask("a@h", "{scopes,{start,one_more,#{}}}") == "{error,system_limit}");
}

} // namespace hosts_scopes_test
