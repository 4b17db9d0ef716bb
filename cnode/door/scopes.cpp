// Native scopes from outside (hosts/scopes, cnode/doc/scope_protocol.md): what an application's shim asks the door.
//
//   {put_name, Scope, Key, Pid, Metadata, How}                      ok | {taken, Holder} | {error, Reason}
//       How: arbitrated | eventual; {from, Pid}: that process of the VM has the name, and gives it to this one;
//       {fenced, Token}: this one has won an election for it
//   {drop_name, Scope, Key}                                         ok | {error, Reason}
//   {put_member, Scope, Group, Pid, Metadata}                       the same
//   {drop_member, Scope, Group, Pid}                                the same
//   {scopes, {start, Scope, Options}}        ok | running | {error, {option, Key, Text}} | {error, system_limit}
//       Options: a map, all keys optional: conflict => keep_first | keep_last, grace, claim_wait => ms, restoring =>
//       true: the caller will tell what it had, and then says `restored`
//   {scopes, {stop, Scope}}                  ok
//   {scopes, {restore, Scope, [{name | member, Key, Pid, Metadata, Stamp}]}}      ok
//   {scopes, {restored, Scope}}              ok
//   {scopes, {ended, [Pid]}}                 ok: processes of the VM
//   {scopes, list}                           {ok, [Scope]}
//   {scopes, {status, Scope}}                {ok, #{..}}
//   {scopes, {synced, Scope}}                {ok, [Node]}: the nodes whose entries are all here
//   {scopes, {position, Scope}}              {ok, {Incarnation, Seq, Settled}}: how far this companion's log is
//   {scopes, {position, Scope, Companion}}   the same of that one's log here | not_found: its entries are not all here
//   {scopes, {find, Scope, Key}}             {ok, Pid, Metadata} | not_found
//   {scopes, {members, Scope, Group}}        {ok, [{Pid, Metadata}]}
//   {scopes, {keys, Scope, From, Max}}       {ok, [{name | member, Key, Pid, Metadata}], Next | done}: a part of what is there, Max at most
//
// Reasons: not_local, key_too_large, metadata_too_large, full, busy, not_there, withdrawn, fenced,
// {no_scope, Scope}, badarg.
//
// In the stream (door/mirror.hpp):
//
//   {native, Scope}   {no_native, Scope}                           it runs, or no more: with all that was in it
//   {entered, Scope, name | member, Key, Pid, Metadata, Stamp}     a holder or member, or its metadata, is this now
//   {left, Scope, name | member, Key, Pid, Reason}                 dropped | ended | conflict | gone
//   {lost, Scope, Key, Pid, Holder}                                a process of the VM had the name and has it no more
//   {unreachable, Scope, Node, Vm, true | false}                   the entries of these nodes may be old; or no more so
#include "base/overload.hpp"
#include "door/answers.hpp"
#include "door/option_terms.hpp"
#include "door/topics.hpp"
#include "etf/lists.hpp"

#include <algorithm>
#include <array>
#include <set>

namespace remora::door {

namespace {

using etf::am;
using etf::make;
using etf::tup;
using scope::kind;

constexpr std::uint64_t keys_max = 1'000; // of one answer

etf::term no_native(etf::view scope) { return make(tup(am("error"), tup(am("no_scope"), scope))); }

etf::term told_of(scope::answer const& a) {
  if (a.what == scope::outcome::ok) return ok();
  if (a.what == scope::outcome::taken) return make(tup(am("taken"), a.holder));
  return error(scope::name_of(a.what));
}

// ---- entries

// False: it is no way to put a name.
bool read_how(etf::view v, scope::put& to) {
  if (auto const two = v.tuple<2>()) {
    auto const from = (*two)[0].is_atom("from") ? (*two)[1].as_pid() : std::nullopt;
    auto const token = (*two)[0].is_atom("fenced") ? (*two)[1].unsigned_integer() : std::nullopt;
    to.from = from.value_or(etf::pid());
    to.token = token.value_or(0);
    return from || (to.token != 0 && !scope::is_fenced(to.token));
  }
  to.arbitrated = v.is_atom("arbitrated");
  return to.arbitrated || v.is_atom("eventual");
}

// The scope is an atom, and there; `ask` says whether it is.
template <class Ask>
answer asked(etf::view scope, Ask const& ask) {
  auto const name = scope.atom_text();
  if (!name) return error("badarg");
  return ask(*name) ? std::nullopt : answer(no_native(scope));
}

void add_entries(router& requests, hosts::scopes const& s) {
  auto const reply = [](ticket const& to) { return [to](scope::answer const& a) { to.reply(told_of(a)); }; };
  requests.on(
      "put_name", 6,
      [s = hosts::scopes(s), reply](node::self, ticket const& to, etf::view request) mutable -> answer {
        auto const all = *request.tuple<6>();
        auto const pid = all[3].as_pid();
        if (!pid) return error("badarg");
        scope::put p{.key = etf::term(all[2]), .who = *pid, .metadata = etf::term(all[4])};
        if (!read_how(all[5], p)) return error("badarg");
        return asked(all[1], [&](auto name) { return s.put(name, std::move(p), reply(to)); });
      });
  requests.on(
      "put_member", 5,
      [s = hosts::scopes(s), reply](node::self, ticket const& to, etf::view request) mutable -> answer {
        auto const all = *request.tuple<5>();
        auto const pid = all[3].as_pid();
        if (!pid) return error("badarg");
        return asked(all[1], [&](auto name) {
          return s.put(
              name,
              {.kind = kind::member, .key = etf::term(all[2]), .who = *pid, .metadata = etf::term(all[4])},
              reply(to));
        });
      });
  requests.on(
      "drop_name", 3,
      [s = hosts::scopes(s), reply](node::self, ticket const& to, etf::view request) mutable -> answer {
        auto const all = *request.tuple<3>();
        return asked(all[1], [&](auto name) { return s.drop(name, {.key = etf::term(all[2])}, reply(to)); });
      });
  requests.on(
      "drop_member", 4,
      [s = hosts::scopes(s), reply](node::self, ticket const& to, etf::view request) mutable -> answer {
        auto const all = *request.tuple<4>();
        auto const pid = all[3].as_pid();
        if (!pid) return error("badarg");
        return asked(all[1], [&](auto name) {
          return s.drop(name, {.kind = kind::member, .key = etf::term(all[2]), .who = *pid}, reply(to));
        });
      });
}

// ---- scopes

etf::term start_native(hosts::scopes& s, std::string_view name, etf::view options, given const& all) {
  scope::options o;
  bool restoring = false;
  auto const restores = [&restoring](etf::view v) -> problem {
    auto const yes = v.boolean();
    if (!yes) return "must be true or false";
    restoring = *yes;
    return std::nullopt;
  };
  if (auto const wrong = read_options(options, scope::settings_of(o), all, {{"restoring", restores}}))
    return option_error(*wrong);
  switch (s.start(name, o, restoring)) {
  case hosts::scopes::started::ok: return ok();
  case hosts::scopes::started::running: return make(am("running"));
  case hosts::scopes::started::limit: return error("system_limit");
  }
  return error("badarg");
}

std::optional<std::vector<scope::restore>> read_restores(etf::view v) {
  std::vector<scope::restore> out;
  auto list = v.list();
  if (!list) return std::nullopt;
  while (auto const item = list->next()) {
    auto const all = item->tuple<5>();
    auto const what = all ? read_kind((*all)[0]) : std::nullopt;
    auto const who = what ? (*all)[2].as_pid() : std::nullopt;
    auto const stamp = who ? (*all)[4].unsigned_integer() : std::nullopt;
    if (!stamp) return std::nullopt;
    out.push_back({.kind = *what,
                   .key = etf::term((*all)[1]),
                   .who = *who,
                   .metadata = etf::term((*all)[3]),
                   .stamp = *stamp});
  }
  return out;
}

etf::term status_of(scope::core const& c) {
  auto const f = c.figures();
  std::pair<std::string_view, std::uint64_t> const all[] = {
      {"entries", f.entries},     {"own", f.own},
      {"claims", f.claims},       {"followers", f.followers},
      {"conflicts", f.conflicts}, {"passed_over", f.passed_over},
      {"compared", f.compared},   {"diverged", f.diverged}};
  etf::builder b;
  b.tuple(2).atom("ok");
  put_counters(b, all);
  return b.take();
}

etf::term position_of(std::optional<scope::core::progress> const& log) {
  return log ? make(tup(am("ok"), tup(log->incarnation, log->seq, log->settled))) : make(am("not_found"));
}

etf::term members_of(scope::core const& c, etf::view group) {
  std::vector<std::pair<etf::pid, etf::view>> all;
  c.each_member(group, [&](auto const& m) { all.emplace_back(m.who, m.metadata); });
  std::sort(all.begin(), all.end(), [](auto const& a, auto const& b) { return a.first < b.first; });
  etf::builder b;
  b.tuple(2).atom("ok").list(all.size());
  for (auto const& [who, metadata] : all) b.tuple(2).pid(who).copy(metadata);
  return b.nil().take();
}

etf::term keys_of(scope::core const& c, std::uint64_t from, std::uint64_t most) {
  etf::builder items;
  std::size_t count = 0;
  auto const next = c.each_from(from, std::min(most, keys_max), [&](auto const& f) {
    items.tuple(4).atom(f.kind == kind::name ? "name" : "member").copy(f.key).pid(f.who).copy(f.metadata);
    ++count;
  });
  etf::builder b;
  b.tuple(3).atom("ok").list(count).raw().append(items.bytes());
  b.nil();
  if (next)
    b.unsigned_integer(*next);
  else
    b.atom("done");
  return b.take();
}

// {Word, Scope, ..} of a scope that is there.
answer look(scope::core const& c, std::string_view what, etf::view request) {
  auto const three = request.tuple<3>();
  auto const four = request.tuple<4>();
  if (what == "status" && request.arity() == 2U) return status_of(c);
  if (what == "synced" && request.arity() == 2U) return make(tup(am("ok"), c.synced()));
  if (what == "position" && request.arity() == 2U) return position_of(c.log_here());
  if (auto const node = what == "position" && three ? (*three)[2].atom_text() : std::nullopt)
    return position_of(c.follows(etf::atom::recent(*node)));
  if (what == "members" && three) return members_of(c, (*three)[2]);
  if (what == "find" && three) {
    auto const found = c.find((*three)[2]);
    return found ? make(tup(am("ok"), found->who, found->metadata)) : make(am("not_found"));
  }
  auto const from = what == "keys" && four ? (*four)[2].unsigned_integer() : std::nullopt;
  auto const most = from ? (*four)[3].unsigned_integer() : std::nullopt;
  return most ? keys_of(c, *from, *most) : error("badarg");
}

answer carry_out(hosts::scopes& s, given const& all, etf::view request) {
  if (request.is_atom("list")) {
    auto const names = s.names();
    return make(tup(am("ok"), etf::atoms(names)));
  }
  auto const what = request.arity().value_or(0) >= 2 ? request.element(0)->atom_text() : std::nullopt;
  if (!what) return error("badarg");
  auto const second = *request.element(1);
  if (*what == "ended") {
    auto const pids = pg::read_pids(second);
    if (!pids) return error("badarg");
    s.ended(*pids);
    return ok();
  }
  auto const name = second.atom_text();
  if (!name) return error("badarg");
  auto const three = request.tuple<3>();
  if (*what == "start" && three) return start_native(s, *name, (*three)[2], all);
  if (*what == "restore" && three) {
    auto const entries = read_restores((*three)[2]);
    if (!entries) return error("badarg");
    return s.restore(*name, *entries) ? ok() : no_native(second);
  }
  if (*what == "restored" && request.arity() == 2U) return s.restored(*name) ? ok() : no_native(second);
  if (*what == "stop" && request.arity() == 2U) return s.stop(*name) ? ok() : no_native(second);
  auto const* const c = s.find(*name);
  return c != nullptr ? look(*c, *what, request) : no_native(second);
}

// ---- the stream

void tell_news(mirror& to, logged_entry const& logged, std::string_view scope, scope::news const& n) {
  auto const stream_of = [&](etf::pid const& who) -> mirror_changes& {
    return logged == who ? to.echo() : to;
  };
  std::visit(base::overload{[&](scope::entered const* e) { stream_of(e->who).entered(scope, *e); },
                            [&](scope::left const* e) { stream_of(e->who).left(scope, *e); },
                            [&](scope::lost const* e) {
                              to.changed(*make(tup(am("lost"), am(scope), e->key, e->who, e->holder)));
                            },
                            [&](scope::unreachable const* e) {
                              to.changed(*make(tup(am("unreachable"), am(scope), e->node, e->vm, e->now)));
                            }},
             n);
}

etf::term runs(std::string_view scope, bool on) {
  return make(tup(am(on ? "native" : "no_native"), am(scope)));
}

} // namespace

std::optional<kind> read_kind(etf::view v) {
  if (v.is_atom("name")) return kind::name;
  if (v.is_atom("member")) return kind::member;
  return std::nullopt;
}

void install_scopes(router& requests, hosts::scopes const& s, given const& values,
                    std::shared_ptr<logged_entry const> const& logged) {
  add_entries(requests, s);
  requests.on("scopes", 2,
              [s = hosts::scopes(s), values](node::self, ticket const&, etf::view request) mutable -> answer {
                return carry_out(s, values, *request.element(1));
              });
  auto& to = requests.mirror();
  auto all = s;
  all.observe(
      [&to, logged](std::string_view scope, scope::news const& n) { tell_news(to, *logged, scope, n); });
  all.observe_running([&to](std::string_view scope, bool on) { to.changed(*runs(scope, on)); });
  requests.on_snapshot([s](mirror_changes& now) {
    for (auto const& name : s.names()) {
      now.changed(*runs(name, true));
      std::set<etf::atom> away;
      s.find(name)->each([&](scope::core::found const& f) {
        if (!f.reachable && away.insert(f.who.node).second)
          now.changed(*make(tup(am("unreachable"), am(name), f.who.node, f.who.node, true)));
        now.entered(name, {.kind = f.kind,
                           .key = etf::term(f.key),
                           .who = f.who,
                           .metadata = etf::term(f.metadata),
                           .stamp = f.stamp});
      });
    }
  });
}

} // namespace remora::door
