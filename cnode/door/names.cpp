// Names from outside: what an application's shim asks the door, and the functions global:* that tools and
// other nodes call by rpc, this node being one of the cluster.
//
//   {register_name, Name, Pid, Policy}      yes | {no, {taken, Holder}} | {no, named}: Pid has another name
//                                           | {error, {timeout, Node}} | {error, busy}
//   {re_register_name, Name, Pid, Policy}   yes | {error, ..}
//   {unregister_name, Name}                 ok | {error, ..}
//   {withdraw_name, Name, Pid}              ok: its registrations that still wait end as {error, busy}
//   {check_claims, Shares, [Holder]}        ok: they are compared with soon, and the VM's table too if it shares its names
//   {whereis_name, Name}                    Pid | undefined
//   registered_names                        [Name]
//   {send_name, Name, Message}              Pid | {error, {badarg, {Name, Message}}}: as global:send/2 exits
//
// Policy is random_exit, random_notify, notify_all, lowest_pid, highest_pid, keep_local, kill_both or
// {node_priority, [Node]}.
//
// re_register_name and unregister_name take a list of holders as an optional last element. They then leave any other
// registration alone, and answer {no, {taken, Other}}. A hidden companion cannot check that, and answers {error, badarg}.
// With an empty list, unregister_name removes a name that is free here from the members that still have it.
#include "door/pacing.hpp"
#include "door/topics.hpp"

namespace remora::door {

namespace {

using etf::am;
using etf::make;
using etf::tup;
using what = global::request::what;

etf::term badarg() { return make(tup(am("error"), am("badarg"))); }
etf::term undefined() { return make(am("undefined")); }

etf::term pid_or_undefined(etf::pid const* p) { return p != nullptr ? make(*p) : undefined(); }

etf::term list_of(std::vector<etf::term> const& all) { return make(all); }

// A conditional request has the holders as one more element.
void add_write(router& requests, hosts::names const& n, std::string_view tag, what wanted, bool conditional) {
  bool const registers = wanted != what::unregister_name;
  std::uint32_t const plain_arity = registers ? 4 : 2;
  auto const handle = [=](node::self me, ticket const& to, etf::view request) -> answer {
    global::request r{.id = 0, .wanted = wanted, .name = etf::term(*request.element(1))};
    if (registers) {
      auto const pid = request.element(2)->as_pid();
      auto const method = global::policy_of(*request.element(3));
      if (!pid || !method) return badarg();
      r.pid = *pid;
      r.method = *method;
    }
    if (conditional) {
      r.holders = pg::read_pids(*request.element(plain_arity));
      if (!r.holders || me.node().options().hidden) return badarg();
    }
    n.ask(std::move(r), [to, registers](global::outcome const& o) {
      to.reply(!registers && o.said == global::outcome::what::yes ? make(am("ok")) : to_term(o));
    });
    return std::nullopt;
  };
  requests.on(tag, plain_arity + (conditional ? 1U : 0U), handle);
}

void add_to_door(router& requests, hosts::names const& n) {
  add_write(requests, n, "register_name", what::register_name, false);
  for (bool const conditional : {false, true}) {
    add_write(requests, n, "re_register_name", what::re_register_name, conditional);
    add_write(requests, n, "unregister_name", what::unregister_name, conditional);
  }
  requests.on("withdraw_name", 3, [n](node::self me, ticket const&, etf::view request) -> answer {
    auto const pid = request.element(2)->as_pid();
    if (!pid || me.node().options().hidden) return badarg();
    n.withdraw({etf::term(*request.element(1)), *pid});
    return make(am("ok"));
  });
  requests.on("check_claims", 3, [n](node::self me, ticket const&, etf::view request) -> answer {
    auto const shares = request.element(1)->boolean();
    auto holders = request.element(2)->list();
    if (!shares || !holders) return badarg();
    global::claims_check check;
    if (*shares) check.vm = me.speaker();
    while (auto const holder = holders->next())
      if (auto const name = holder->atom_text()) check.holders.emplace_back(*name);
    n.check_claims(check);
    return make(am("ok"));
  });
  requests.on("whereis_name", 2, [n](node::self, ticket const&, etf::view request) -> answer {
    return pid_or_undefined(n.whereis((*request.tuple<2>())[1]));
  });
  requests.on("registered_names", 0,
              [n](node::self, ticket const&, etf::view) -> answer { return list_of(n.registered_names()); });
  requests.on("send_name", 3, [n](node::self me, ticket const& to, etf::view request) -> answer {
    auto const all = *request.tuple<3>();
    auto const* const holder = n.whereis(all[1]);
    if (holder == nullptr) return make(tup(am("error"), tup(am("badarg"), tup(all[1], all[2]))));
    return send_when_room(me, to, holder->node,
                          [pid = *holder, message = me.keep(all[2])](node::self sender) {
                            sender.send(pid, message);
                            return make(pid);
                          });
  });
}

// OTP's functions have no result for a write that failed.
bool is_granted(global::outcome const& o) {
  using said = global::outcome::what;
  if (o.said == said::yes || o.said == said::no) return o.said == said::yes;
  throw node::raised{node::raised::kind::error, etf::term(*to_term(o)->element(1))};
}

// ei_global_register() and ei_global_unregister() call these.
void add_external_writes(node::functions& f, hosts::names const& n) {
  auto const register_name = [n](node::self me, etf::term arguments) -> node::task<etf::term> {
    auto walk = *arguments->list();
    auto const name = etf::term(*walk.next());
    auto const pid = walk.next()->as_pid();
    if (!pid) node::raise_error("function_clause");
    auto const method =
        walk.left() > 0 ? etf::term(*walk.next()) : global::method_of(global::policy::kind::random_exit);
    auto const outcome = co_await n.register_name_external(me, name, *pid, method);
    co_return make(am(is_granted(outcome) ? "yes" : "no"));
  };
  f.add("global", "register_name_external", 2, register_name);
  f.add("global", "register_name_external", 3, register_name);
  f.add("global", "unregister_name_external", 1,
        [n](node::self me, etf::term arguments) -> node::task<etf::term> {
          auto const name = etf::term(*arguments->list()->next());
          auto const outcome = co_await n.unregister_name(me, name);
          (void)is_granted(outcome);
          co_return make(am("ok"));
        });
}

void add_functions(node::functions& f, hosts::names const& n) {
  add_external_writes(f, n);
  f.add("global", "whereis_name", 1, [n](node::self, etf::term arguments) -> node::task<etf::term> {
    co_return pid_or_undefined(n.whereis(*arguments->list()->next()));
  });
  f.add("global", "registered_names", 0,
        [n](node::self, etf::term) -> node::task<etf::term> { co_return list_of(n.registered_names()); });
  f.add(std::string(global::claims_module), "list", 4,
        [n](node::self, etf::term arguments) -> node::task<etf::term> {
          auto listed = n.list_claims(*arguments);
          if (!listed) node::raise_error("badarg");
          co_return std::move(*listed);
        });
  // Called by the node that decides about two processes, on the node of one of them (global.erl,
  // resolve_it/4).
  f.add("global", "resolve_it", 4, [n](node::self me, etf::term arguments) mutable -> node::task<etf::term> {
    auto walk = *arguments->list();
    auto const method = etf::term(*walk.next());
    auto const name = etf::term(*walk.next());
    auto const theirs = walk.next()->as_pid();
    auto const ours = walk.next()->as_pid();
    if (!theirs || !ours) node::raise_error("badarg");
    co_return co_await n.resolve(me, method, name, *theirs, *ours);
  });
}

} // namespace

etf::term to_term(global::outcome const& o) {
  using said = global::outcome::what;
  switch (o.said) {
  case said::yes: return make(am("yes"));
  case said::no:
    if (!o.holder) return make(tup(am("no"), am("named")));
    return make(tup(am("no"), tup(am("taken"), *o.holder)));
  case said::timeout: return make(tup(am("error"), tup(am("timeout"), o.node)));
  case said::busy: break;
  }
  return make(tup(am("error"), am("busy")));
}

void install_names(node::core& node, router& requests, hosts::names const& n) {
  add_to_door(requests, n);
  add_functions(node.functions(), n);
}

} // namespace remora::door
