// What the suites call on their peer of pg, global, net_kernel and init, done by the library.
#include "etf/parse.hpp"
#include "machine.hpp"
#include "otp/io_format.hpp"

#include <vector>

namespace otp {

namespace {

using groups = hosts::groups;
using names = hosts::names;
using etf::am;
using etf::lst;
using etf::make;
using etf::tup;

etf::term ok() { return make(am("ok")); }

// One pid, or a list of them.
std::vector<etf::pid> pids_of(etf::view given) {
  if (auto const one = given.as_pid()) return {*one};
  std::vector<etf::pid> out;
  auto all = given.list();
  if (!all) node::raise_error("function_clause");
  while (auto const one = all->next()) {
    if (!one->as_pid()) node::raise_error("badarg");
    out.push_back(*one->as_pid());
  }
  return out;
}

std::string name_of(etf::view v) {
  if (!v.is_atom()) node::raise_error("badarg");
  return std::string(*v.atom_text());
}

[[noreturn]] void throw_exit(etf::term reason) {
  throw node::raised{node::raised::kind::exit, std::move(reason)};
}

[[noreturn]] void no_scope(std::string_view scope) { // as gen_server:call of what is not there
  throw_exit(make(tup(am("noproc"), tup(am("gen_server"), am("call"), lst(am(scope))))));
}

etf::term joined(groups& in, std::string_view scope, etf::view group, etf::view who) {
  auto const pids = pids_of(who);
  auto const said = in.join(scope, group, pids, {}, !who.as_pid());
  if (said == groups::outcome::no_scope) no_scope(scope);
  return ok();
}

etf::term left(groups& in, std::string_view scope, etf::view group, etf::view who) {
  auto const said =
      who.as_pid() ? in.leave(scope, group, *who.as_pid()) : in.leave(scope, group, pids_of(who));
  if (said == groups::outcome::no_scope) {
    if (release() >= 28) node::raise_error("badarg"); // it looks into the scope's table first
    no_scope(scope);
  }
  return make(am(said == groups::outcome::ok ? "ok" : "not_joined"));
}

etf::term as_list(std::span<etf::pid const> pids) {
  return make(std::vector<etf::pid>(pids.begin(), pids.end()));
}

etf::term as_list(std::vector<etf::view> const& groups) {
  return make(std::vector<etf::term>(groups.begin(), groups.end()));
}

etf::term started(runtime& node, std::string_view scope) {
  if (node.groups().start_scope(scope) != groups::outcome::ok) node::raise_error("badarg");
  return make(tup(am("ok"), node.node().find_registered(scope)->pid));
}

etf::term subscribed(base::result<groups::subscribed, groups::outcome> const& to, std::string_view scope) {
  if (!to) no_scope(scope);
  return make(tup(to->ref, to->now));
}

using task = node::task<etf::term>;
template <std::size_t N>
std::array<etf::view, N> spread(etf::term const& given) {
  return node::detail::spread<N>(given);
}

// To a scope of another node, as the release's own pg asks: from OTP 28 on it does so by data_publisher.
task ask_scope(node::self me, etf::view scope, etf::term given) {
  etf::view const what(*given);
  auto const to = node::as_destination(scope);
  if (!to) node::raise_error("badarg");
  auto const pair = what.tuple<2>(); // {group, Group}, or the scope
  auto const request = release() >= 28 ? make(tup(am("subscribe"), what))
                       : pair          ? make(tup(am("monitor"), (*pair)[1]))
                                       : make(am("monitor"));
  auto const answer = co_await me.call(*to, request, std::chrono::seconds(5));
  if (!answer) throw_exit(answer.error().reason);
  co_return *answer;
}

void offer_pg(runtime& node) {
  auto& f = node.functions();
  auto* const n = &node;
  f.add("pg", "start", [n](etf::view scope) { return started(*n, name_of(scope)); });
  f.add("pg", "start_link", [n](etf::view scope) { return started(*n, name_of(scope)); });
  // gen_server:stop/1 of a scope that was started by pg:start/1: nobody starts it again.
  f.add("gen_server", "stop", 1, [n](node::self me, etf::term given) -> task {
    auto const name = spread<1>(given)[0];
    if (name.is_atom() && n->groups().stop_scope(*name.atom_text()) == groups::outcome::ok) co_return ok();
    machine m(me);
    values const arguments{value(name)};
    auto const said = co_await m.apply(atom("gen_server"), atom("stop"), arguments);
    co_return said.term();
  });
  f.add("pg", "join", [n](etf::view group, etf::view who) { return joined(n->groups(), "pg", group, who); });
  f.add("pg", "join", [n](etf::view scope, etf::view group, etf::view who) {
    return joined(n->groups(), name_of(scope), group, who);
  });
  f.add("pg", "leave", [n](etf::view group, etf::view who) { return left(n->groups(), "pg", group, who); });
  f.add("pg", "leave", [n](etf::view scope, etf::view group, etf::view who) {
    return left(n->groups(), name_of(scope), group, who);
  });
  f.add("pg", "get_members", [n](etf::view scope, etf::view group) {
    return as_list(n->groups().members(name_of(scope), group));
  });
  f.add("pg", "get_local_members", [n](etf::view scope, etf::view group) {
    return as_list(n->groups().local_members(name_of(scope), group));
  });
  f.add("pg", "which_groups", [n](etf::view scope) {
    auto const* const found = n->groups().find(name_of(scope));
    return found != nullptr ? as_list(found->groups()) : make(std::vector<int>{});
  });
  f.add("pg", "which_local_groups", [n](etf::view scope) {
    auto const* const found = n->groups().find(name_of(scope));
    return found != nullptr ? as_list(found->local_groups()) : make(std::vector<int>{});
  });
  f.add("pg", "monitor_scope", 1, [n](node::self me, etf::term given) -> task {
    auto const scope = spread<1>(given)[0];
    if (!scope.is_atom()) co_return co_await ask_scope(me, scope, make(am("scope")));
    co_return subscribed(n->groups().monitor_scope(name_of(scope), me.pid()), name_of(scope));
  });
  f.add("pg", "monitor", 2, [n](node::self me, etf::term given) -> task {
    auto const [scope, group] = spread<2>(given);
    if (!scope.is_atom()) co_return co_await ask_scope(me, scope, make(tup(am("group"), group)));
    co_return subscribed(n->groups().monitor(name_of(scope), group, me.pid()), name_of(scope));
  });
  f.add("pg", "demonitor", 2, [n](node::self, etf::term given) -> task {
    auto const [scope, ref] = spread<2>(given);
    co_return make(am(n->groups().demonitor(name_of(scope), *ref.as_reference()) ? "ok" : "false"));
  });
}

// The method of a name: one of OTP's three, or a function of the suite, which the interpreter runs.
global::policy method_of(names& in, etf::view method) {
  if (auto const known = global::kind_of(method)) return {*known};
  return in.policy_by([method = value(method)](node::self me, etf::term name, etf::pid theirs,
                                               etf::pid ours) -> node::task<std::optional<etf::pid>> {
    machine m(me);
    values const arguments{value(name), value(make(theirs)), value(make(ours))};
    auto const kept = co_await m.apply(method, arguments);
    co_return kept.term()->as_pid();
  });
}

etf::term yes_or_no(names::outcome const& said) {
  return make(am(said.said == names::outcome::what::yes ? "yes" : "no"));
}

names::lock lock_of(etf::view id) {
  auto const parts = id.tuple<2>();
  if (!parts) node::raise_error("badarg");
  return {etf::term((*parts)[0]), etf::term((*parts)[1])};
}

std::vector<etf::atom> nodes_of(etf::view list) {
  std::vector<etf::atom> out;
  auto all = list.list();
  while (auto const one = all->next()) out.emplace_back(*one->atom_text());
  return out;
}

int retries_of(etf::view v) {
  return v.is_atom("infinity") ? names::for_ever : static_cast<int>(v.integer().value_or(0));
}

void offer_global(runtime& node) {
  auto& f = node.functions();
  auto* const in = &node.names();
  auto const registers = [in](bool again) {
    return [in, again](node::self me, etf::term given) -> task {
      auto list = *given->list();
      auto const name = etf::term(*list.next());
      auto const pid = list.next()->as_pid();
      auto const method = list.next();
      if (!pid) node::raise_error("badarg");
      auto const policy = method ? method_of(*in, *method) : global::policy{};
      auto const said = again ? co_await in->re_register_name(me, name, *pid, policy)
                              : co_await in->register_name(me, name, *pid, policy);
      co_return yes_or_no(said);
    };
  };
  for (std::size_t arity = 2; arity <= 3; ++arity) {
    f.add("global", "register_name", arity, registers(false));
    f.add("global", "re_register_name", arity, registers(true));
  }
  f.add("global", "unregister_name", 1, [in](node::self me, etf::term given) -> task {
    auto const name = etf::term(spread<1>(given)[0]);
    co_await in->unregister_name(me, name);
    co_return ok();
  });
  f.add("global", "whereis_name", [in](etf::view name) {
    auto const* const pid = in->whereis(name);
    return pid != nullptr ? make(*pid) : make(am("undefined"));
  });
  f.add("global", "registered_names", [in] { return make(in->registered_names()); });
  f.add("global", "send", 2, [in](node::self me, etf::term given) -> task {
    auto const [name, message] = spread<2>(given);
    auto const* const pid = in->whereis(name);
    if (pid == nullptr) throw_exit(make(tup(am("badarg"), tup(name, message))));
    auto const to = make(*pid);
    me.send(*pid, etf::term(message));
    co_return to;
  });
  for (std::size_t arity = 1; arity <= 3; ++arity)
    f.add("global", "set_lock", arity, [in](node::self me, etf::term given) -> task {
      auto list = *given->list();
      auto const id = lock_of(*list.next());
      auto const nodes = list.next();
      auto const retries = list.next();
      auto const where = nodes ? nodes_of(*nodes) : std::vector<etf::atom>{};
      int const tries = retries ? retries_of(*retries) : names::for_ever; // within co_await GCC 12 does both
      bool const held = co_await in->set_lock(me, id, where, tries);
      co_return make(held);
    });
  for (std::size_t arity = 1; arity <= 2; ++arity)
    f.add("global", "del_lock", arity, [in](node::self me, etf::term given) -> task {
      auto list = *given->list();
      auto const id = lock_of(*list.next());
      auto const nodes = list.next();
      auto const where = nodes ? nodes_of(*nodes) : std::vector<etf::atom>{};
      co_await in->del_lock(me, id, where);
      co_return make(true);
    });
}

} // namespace

void offer_services(runtime& node) {
  offer_pg(node);
  offer_global(node);
  auto& f = node.functions();
  auto* const n = &node;
  f.add("net_kernel", "connect_node", 1, [](node::self me, etf::term given) -> task {
    auto const peer = etf::atom(name_of(spread<1>(given)[0]));
    bool const up = co_await me.connect(peer);
    co_return make(up);
  });
  f.add("net_kernel", "disconnect", [n](etf::view peer) {
    bool const was = n->node().connected(name_of(peer));
    n->node().disconnect(name_of(peer), "disconnect_node");
    return was;
  });
  f.add("net_kernel", "monitor_nodes", 1, [](node::self me, etf::term given) -> task {
    me.monitor_nodes(spread<1>(given)[0].is_atom("true"));
    co_return ok();
  });
  f.add("init", "stop", [n] { n->stop(); });
  f.add("rpc", "stop",
        [](node::self me) { me.exit_other(me.node().find_registered("rex")->pid, make(am("shutdown"))); });
  f.add("application", "get_env", [n](etf::view application, etf::view key) {
    if (!application.is_atom("kernel") || !key.is_atom("connect_all")) return make(am("undefined"));
    return make(etf::tup(am("ok"), n->names().options().connect_all));
  });
  // global_SUITE's handler passes the terms of logged messages to a process.
  f.add("error_logger", "add_report_handler", [n](etf::view /*module*/, etf::pid const& to) {
    n->on_event([n, to](io::event const& e) {
      auto const term = etf::parse(e.text.substr(std::min(e.text.find('{'), e.text.size())));
      if (term)
        n->spawn(
            [to, logged = *term](node::self me) -> node::task<> { co_return void(me.send(to, logged)); });
    });
  });
  f.add("error_logger", "warning_map", [] { return make(am("info")); });
  f.add("test_server", "timetrap_scale_factor", [] { return 1; });
  f.add("ct", "fail",
        [](etf::view why) -> etf::term { throw_exit(make(etf::tup(am("test_case_failed"), why))); });
  f.add("global", "sync", [] { return ok(); }); // names that a node brings are there when it is
  // A suite that brings itself to a node of another release: it is there.
  f.add("compile", "file", [](etf::view file, etf::view /*options*/) {
    auto const path = file.text().value_or("");
    auto const name = path.substr(path.rfind('/') + 1);
    return make(etf::tup(am("ok"), am(name.substr(0, name.find('.'))), std::vector<int>{}));
  });
  f.add("code", "load_binary",
        [](etf::view module, etf::view, etf::view) { return make(etf::tup(am("module"), module)); });
  for (std::size_t arity = 1; arity <= 2; ++arity)
    f.add("io", "format", arity, [](node::self me, etf::term given) -> task {
      auto list = *given->list();
      auto const format = *list.next();
      auto const arguments = make(std::vector<int>{});
      auto text = remora::otp::io_format(format, list.next().value_or(*arguments));
      co_await me.print(std::move(text));
      co_return ok();
    });
  // Of a native server. Nobody replaces its state; what the suites are after is that whatever it has sent before arrives
  // before whatever the fun sends.
  f.add("sys", "replace_state", 2, [](node::self me, etf::term given) -> task {
    machine m(me);
    values const state{atom("native")};
    auto const fun = value(spread<2>(given)[1]);
    auto const left = co_await m.apply(fun, state);
    co_return left.term();
  });
}

} // namespace otp
