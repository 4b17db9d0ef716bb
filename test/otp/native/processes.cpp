// erlang:apply and spawn in all their forms, and calls to other nodes: functions that start a process, or wait for one.
#include "machine.hpp"

#include <optional>

namespace otp {

namespace {

// What is to run: a fun, or a function with its arguments. Not an aggregate: GCC 12 destroys the parts of those that are
// made within a coroutine twice.
struct work {
  explicit work(value fun, value a = nil{}) : module(std::move(fun)), arguments(std::move(a)) {}
  work(value m, value f, value a) : module(std::move(m)), function(std::move(f)), arguments(std::move(a)) {}
  value module;
  value function; // none: `module` is a fun
  value arguments;
};

node::task<value> run(node::self me, work what) {
  machine m(me);
  values arguments;
  if (!elements_of(what.arguments, arguments)) node::raise_error("badarg");
  if (what.function.empty()) co_return co_await m.apply(what.module, std::move(arguments));
  co_return co_await m.apply(what.module, what.function, std::move(arguments));
}

// A process that ends as OTP's do: {Error, Stack}, {{nocatch, Thrown}, Stack}, or the reason of an exit.
node::body body_of(work what) {
  return [what](node::self me) -> node::task<> {
    std::optional<etf::term> reason;
    try {
      co_await run(me, what);
    } catch (node::raised const& r) {
      auto const why = value(r.reason);
      if (r.how == node::raised::kind::exit)
        reason = r.reason;
      else if (r.how == node::raised::kind::throw_)
        reason = tup(tup(atom("nocatch"), why), nil{}).term();
      else
        reason = tup(why, nil{}).term();
    }
    if (reason) me.end_with(*reason);
  };
}

node::spawn_options options_of(value const& list) {
  values all;
  elements_of(list, all);
  node::spawn_options out;
  for (auto const& one : all) {
    if (one.is("link")) out.link = true;
    if (one.is("monitor")) out.monitor = true;
  }
  return out;
}

value with_monitor(value pid, etf::reference const& monitor, bool monitored) {
  return monitored ? tup(std::move(pid), value(etf::make(monitor))) : pid;
}

work on_another(work const& what) { // which has no funs to call but by apply
  return what.function.empty() ? work(atom("erlang"), atom("apply"), list({what.module, nil{}})) : what;
}

// On another node by a spawn request, whose reference is that of the monitor.
node::task<value> spawn(node::self me, etf::atom at, work what, node::spawn_options options) {
  if (at.empty() || at == me.node().name()) {
    etf::reference monitor;
    auto const pid = me.spawn(body_of(what), options, &monitor);
    co_return with_monitor(value(etf::make(pid)), monitor, options.monitor);
  }
  auto const remote = on_another(what);
  auto const ref =
      me.spawn_request(at, remote.module.as<etf::atom>()->text(), remote.function.as<etf::atom>()->text(),
                       remote.arguments.term(), options);
  auto const answer = co_await me.receive([ref](etf::view message) {
    auto const parts = message.tuple<4>();
    return parts && (*parts)[0].is_atom("spawn_reply") && (*parts)[1].as_reference() == ref;
  });
  co_return with_monitor(value((*answer->tuple<4>())[3]), ref, options.monitor);
}

using arguments = values const&;
using maker = node::task<value> (*)(node::self, arguments, node::spawn_options);

work work_of(values const& given, std::size_t first) {
  return given.size() <= 2 ? work(given[first]) : work(given[first], given[first + 1], given[first + 2]);
}

// (Fun) (Node, Fun) (Module, Function, Arguments) (Node, Module, Function, Arguments)
node::task<value> spawn_any(node::self me, values given, node::spawn_options options) {
  bool const elsewhere = given.size() % 2 == 0;
  auto const at = elsewhere ? *given[0].as<etf::atom>() : etf::atom();
  auto const what = work_of(given, elsewhere ? 1 : 0);
  co_return co_await spawn(me, at, what, options);
}

values unpack(etf::term const& given) {
  values out;
  elements_of(value(given), out);
  return out;
}

void offer_spawn(node::functions& to, std::string_view name, node::spawn_options options) {
  for (std::size_t arity = 1; arity <= 4; ++arity)
    to.add("erlang", name, arity, [options](node::self me, etf::term given) -> node::task<etf::term> {
      auto const made = co_await spawn_any(me, unpack(given), options);
      co_return made.term();
    });
}

std::string atom_text(value const& name) { return std::string(name.as<etf::atom>()->text()); }

// Node, module, function, arguments, and how long, perhaps.
node::task<node::call_result> ask(node::self me, values a) {
  std::optional<base::duration> limit;
  if (a.size() > 4 && a[4].as<std::int64_t>() != nullptr)
    limit = std::chrono::milliseconds(*a[4].as<std::int64_t>());
  auto const at = *a[0].as<etf::atom>();
  auto answer = co_await me.rpc(at, atom_text(a[1]), atom_text(a[2]), a[3].term(), limit);
  co_return answer;
}

// erpc:call/2 to 5: raises what the function over there has raised.
node::task<etf::term> erpc_call(node::self me, etf::term given) {
  auto a = unpack(given);
  if (a.size() < 4) { // a fun instead of a function
    auto const fun = a[1];
    a[1] = atom("apply");
    a.insert(a.begin() + 1, atom("erlang"));
    a.insert(a.begin() + 3, list({fun, nil{}}));
  }
  auto const answer = co_await ask(me, a);
  if (answer) co_return *answer;
  auto const failed = value(answer.error().reason);
  auto const& parts = *failed.as_tuple();
  throw to_raised(exception(parts[0], parts[1]));
}

// As rpc:call: {badrpc, Reason} for what erpc raises.
node::task<etf::term> rpc_call(node::self me, etf::term given) {
  auto const a = unpack(given);
  auto const answer = co_await ask(me, a);
  if (answer) co_return *answer;
  auto const failed = value(answer.error().reason);
  auto const& parts = *failed.as_tuple();
  auto const& why = parts[1];
  if (parts[0].is("throw")) co_return why.term();
  auto const* const inner = why.as_tuple();
  if (inner != nullptr && (*inner)[0].is("erpc") && (*inner)[1].is("noconnection"))
    co_return tup(atom("badrpc"), atom("nodedown")).term();
  if (inner != nullptr && (*inner)[0].is("erpc")) co_return tup(atom("badrpc"), (*inner)[1]).term();
  co_return tup(atom("badrpc"), tup(atom("EXIT"), why)).term();
}

} // namespace

void offer_processes(node::functions& to) {
  to.add("erlang", "apply", 2, [](node::self me, etf::term given) -> node::task<etf::term> {
    auto const a = unpack(given);
    auto const what = work(a[0], a[1]);
    auto const answer = co_await run(me, what);
    co_return answer.term();
  });
  to.add("erlang", "apply", 3, [](node::self me, etf::term given) -> node::task<etf::term> {
    auto const a = unpack(given);
    auto const what = work(a[0], a[1], a[2]);
    auto const answer = co_await run(me, what);
    co_return answer.term();
  });
  to.add("erlang", "hibernate", 3, [](node::self me, etf::term given) -> node::task<etf::term> {
    auto const a = unpack(given);
    while (me.raw().mailbox.empty())
      co_await me.receive_until({},
                                [me](etf::view) mutable { return me.wait_until(me.node().now()), false; });
    auto const what = work(a[0], a[1], a[2]);
    auto const answer = co_await run(me, what);
    co_return answer.term();
  });
  offer_spawn(to, "spawn", {});
  offer_spawn(to, "spawn_link", {.link = true});
  offer_spawn(to, "spawn_monitor", {.monitor = true});
  for (std::size_t arity = 2; arity <= 5; ++arity)
    to.add("erlang", "spawn_opt", arity, [](node::self me, etf::term given) -> node::task<etf::term> {
      auto a = unpack(given);
      auto const options = options_of(a.back());
      a.pop_back();
      auto const made = co_await spawn_any(me, a, options);
      co_return made.term();
    });
  to.add("erlang", "spawn_request", [](node::self me, etf::atom const& at, etf::view fun, etf::view options) {
    return me.spawn_request(at, "erlang", "apply", on_another(work(value(fun))).arguments.term(),
                            options_of(value(options)));
  });
  for (std::size_t arity = 2; arity <= 5; ++arity) to.add("erpc", "call", arity, erpc_call);
  to.add("erpc", "cast", 2, [](node::self me, etf::term given) -> node::task<etf::term> {
    auto const a = unpack(given);
    auto const what = work(a[1]);
    co_await spawn(me, *a[0].as<etf::atom>(), what, {});
    co_return etf::make(etf::am("ok"));
  });
  to.add("rpc", "call", 4, rpc_call);
  to.add("rpc", "call", 5, rpc_call);
}

void offer_module(node::functions& to, module const& m) {
  for (auto const& f : m.functions) {
    if (to.find(m.name.text(), f.name.text(), f.arity) != nullptr) continue; // the library's own
    to.add(m.name.text(), f.name.text(), f.arity,
           [module = m.name, function = f.name](node::self me, etf::term given) -> node::task<etf::term> {
             auto const what = work(module, function, value(given));
             auto const answer = co_await run(me, what);
             co_return answer.term();
           });
  }
}

} // namespace otp
