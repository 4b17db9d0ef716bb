// Election from outside: what an application's shim asks the door.
//
//   {election, {start, Options}}          ok | {error, {option, Key, Text}}: over the options of the command line;
//                                         while it runs, changes how
//   {election, stop}                      ok: a leader hands over, holders give back
//   {election, status}                    {ok, #{role, term, leader => Node | none, token, lease_left => ms, voters,
//                                         version, unbound => [Node], abstains => Text | none}}; unbound: voters that
//                                         do not count yet
//                                         why_no_leader => Text is there when the cause is known
//                                         lease_holder => Identity is there on a standby: an unconnected node has the Lease
//   {election, why_unheld}                {ok, Text}: why no node holds a name, and what to do about it
//   {election, recover}                   {ok, Node, Token} | {error, Failure}: see raft::recover
//   {election, force_recover}             the same, even while a listed node is seen to run
//   {election, elect}                     {ok, Node, Token} | {error, Failure}: waits for an election
//   {election, resign}                    ok | {error, Failure}
//   {election, {transfer, Node}}          ok | {error, Failure}
//   {election, {add | remove, Node}}      ok | {error, Failure}
//   {election, {check_token, Token}}      ok | {error, Failure}
//   {election, {raise, Token}}            ok | {error, Failure}: every later leadership's token is greater; of this
//                                         node alone, and answered when it is on disk
//   {election, {campaign, Name, Pid}}     ok | {error, too_many}: until Pid ends or resigns, or the election is stopped
//   {election, {resign, Name, Pid}}       ok | {error, not_campaigning}
//   {election, {abandon, Name, Pid}}      the same, and the name is free only when its lease has run out
//   {election, {holds, Name, Pid}}        {ok, Token, LeaseLeftMs} | {error, not_held}
//   {election, {leader, Name}}            {ok, Node, Token} | {error, no_leader}
//
// Failure: as raft::failure. All but start answer {error, not_started} while it is not, and {error, badarg} to terms
// of another kind. Names of elections and of nodes are binaries.
//
// Options: a map, all keys optional: the settings of raft/settings.cpp, times in ms; voters => [Node], and
// state_dir => {given, Handle}; postgres_lease => {Name, Vm}, where that VM runs the statements (hosts/postgres_lease.hpp),
// or {Name, {url, {given, Handle}}}.
//
// In the stream (door/mirror.hpp):
//
//   {election, started | stopped}                       with stopped goes all of it
//   {leader, Node, Term, Token}   {no_leader, Term}
//   {led, Name, Node, Token}      {unled, Name}         named elections, as their leader tells everybody
//   {held, Name, Pid, Token}      {unheld, Name, Pid}   by a candidate of this node
//   {no_room, Name}                                     the leader is at a limit; the candidate tries each second
//   {abstains, Text | none}                             why this node does not vote now
#include "door/answers.hpp"
#include "door/option_terms.hpp"
#include "door/topics.hpp"

#include "base/overload.hpp"
#include "shard/names.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {

base::result<hosts::election_settings, base::wrong_option>
read_settings(etf::view options, hosts::election_settings out, given const& all) {
  // The application names the lease together with its way to the database, which replaces any of the configuration.
  auto const take_lease = [&](etf::view v) -> problem {
    auto const pair = v.tuple<2>();
    auto const name = pair ? read_text((*pair)[0]) : std::nullopt;
    if (!name || name->empty()) return "must be {Name, Vm} or {Name, {url, {given, Handle}}}";
    out.core.postgres_lease = *name;
    out.postgres_url.clear();
    auto const url = (*pair)[1].tuple<2>();
    if (url && (*url)[0].is_atom("url")) {
      auto const found = read_given((*url)[1], all);
      if (!found) return found.error();
      out.postgres_url = *found;
    } else {
      out.query_node = read_text((*pair)[1]).value_or("");
    }
    return std::nullopt;
  };
  special const postgres_lease{"postgres_lease", take_lease};
  auto settings = hosts::settings_of(out);
  // Only the package's helper for tests passes this, so an error does not list it.
  if (auto const map = options.map(); map && map->find("has_no_predecessor"))
    settings.push_back({.key = "has_no_predecessor", .at = &out.core.has_no_predecessor, .help = {}});
  std::erase_if(settings, [](base::setting const& s) { return s.key.starts_with("postgres_"); });
  if (auto wrong = read_options(options, settings, all, {postgres_lease}))
    return {boost::system::in_place_error, std::move(*wrong)};
  return {boost::system::in_place_value, std::move(out)};
}

std::int64_t ms_of(base::duration d) { return std::chrono::floor<std::chrono::milliseconds>(d).count(); }

etf::term led_by(std::string const& node, std::uint64_t token) { return make(tup(am("ok"), node, token)); }

etf::term result_term(raft::result const& r) {
  return std::visit(base::overload{[](raft::done const&) { return ok(); },
                                   [](raft::led_by const& l) { return led_by(l.node, l.token); },
                                   [](raft::failure f) { return error(raft::name_of(f)); }},
                    r);
}

etf::term status_of(hosts::election const& e) {
  auto const s = e.status();
  std::vector<std::string> unbound;
  for (auto const& v : s.config.voters)
    if (v.instance == 0) unbound.push_back(v.node);
  etf::builder b;
  auto const why = e.why_no_leader();
  b.tuple(2).atom("ok").map(9U + (why.empty() ? 0U : 1U) + (s.lease_holder.empty() ? 0U : 1U));
  if (!s.lease_holder.empty()) b.atom("lease_holder").binary(s.lease_holder);
  if (!why.empty()) b.atom("why_no_leader").binary(why);
  b.atom("role").atom(raft::name_of(s.role)).atom("term").unsigned_integer(s.term);
  b.atom("leader");
  put_text_or_none(b, s.leader);
  b.atom("token").unsigned_integer(s.token).atom("lease_left").integer(ms_of(s.lease_left));
  b.atom("version").unsigned_integer(s.config.version).atom("voters").list(s.config.voters.size());
  for (auto const& v : s.config.voters) b.binary(v.node);
  b.nil().atom("unbound").list(unbound.size());
  for (auto const& n : unbound) b.binary(n);
  b.nil().atom("abstains");
  put_text_or_none(b, e.why_abstaining());
  return b.take();
}

etf::term holder_of(std::optional<raft::core::holder> const& h) {
  return h && !h->node.empty() ? led_by(h->node, h->token) : error("no_leader");
}

answer start(hosts::election const& e, given const& all, ticket const& whom, etf::view options) {
  auto settings = read_settings(options, e.defaults(), all);
  if (!settings) return option_error(settings.error());
  e.prepare(*settings, [e = hosts::election(e), whom, s = *settings]() mutable {
    auto const wrong = e.start(std::move(s));
    whom.reply(wrong ? option_error(*wrong) : ok());
  });
  return std::nullopt;
}

hosts::election::done answering(ticket const& whom) {
  return [whom](raft::result const& r) { whom.reply(result_term(r)); };
}

std::string why_unheld(hosts::election const& e, std::string_view own_name) {
  auto const see_doctor = fmt::format("; see `remora doctor {}`", own_name);
  std::string const setting =
      "election => #{cluster_size => 3} (Gleam: remora.with_cluster_size(3)), with your number of nodes";
  if (auto const why = e.why_no_leader(); !why.empty()) return why + see_doctor;
  auto const status = e.status();
  if (status.role == raft::role::unconfigured) {
    auto const& options = e.settings().core;
    if (raft::chooses_voters(options)) return "the first election has not ended yet" + see_doctor;
    if (options.voters.empty() && options.bootstrap_expect == 0)
      return "the election has no voters; use this in remora's options: " + setting;
    if (e.settings().state_dir.empty())
      return "named voters need a state_dir, and this node has none; add one, or use this instead: " +
             setting;
    return "the first voters have not met; check their names and the discovery option, or use this "
           "instead: " +
           setting;
  }
  if (!status.leader.empty())
    return "no node has won it yet; a new leader first waits for name_lease, and a node that drains does "
           "not run it";
  std::vector<std::string_view> voters;
  voters.reserve(status.config.voters.size());
  for (auto const& one : status.config.voters) voters.push_back(one.node);
  return fmt::format("there is no leader; a majority of these voters must run and be connected: {}",
                     fmt::join(voters, ", "));
}

answer plain(hosts::election& e, ticket const& whom, std::string_view what) {
  if (what == "status") return status_of(e);
  if (what == "stop")
    e.depart([e, whom]() mutable {
      e.stop();
      whom.reply(ok());
    });
  else if (what == "recover")
    e.recover(answering(whom));
  else if (what == "force_recover")
    e.force_recovery(answering(whom));
  else if (what == "elect")
    e.elect(answering(whom));
  else if (what == "resign")
    e.transfer({}, answering(whom));
  else
    return error("badarg");
  return std::nullopt;
}

answer two(hosts::election& e, ticket const& whom, etf::view what, etf::view argument) {
  bool const raises = what.is_atom("raise");
  if (raises || what.is_atom("check_token")) {
    auto const token = argument.unsigned_integer();
    if (!token) return error("badarg");
    if (raises)
      e.raise(*token, answering(whom));
    else
      e.check_token(*token, answering(whom));
    return std::nullopt;
  }
  auto text = read_text(argument);
  if (!text) return error("badarg");
  if (what.is_atom("leader")) return holder_of(e.leader_of(*text));
  if (what.is_atom("transfer") && !text->empty())
    e.transfer(std::move(*text), answering(whom));
  else if (what.is_atom("add"))
    e.add_voter(std::move(*text), answering(whom));
  else if (what.is_atom("remove"))
    e.remove_voter(std::move(*text), answering(whom));
  else
    return error("badarg");
  return std::nullopt;
}

answer of_candidate(hosts::election& e, etf::view what, etf::view name, etf::view who) {
  using campaigning = hosts::election::campaigning;
  auto const text = read_text(name);
  auto const pid = who.as_pid();
  if (!text || !pid) return error("badarg");
  if (what.is_atom("campaign")) {
    auto const done = e.campaign(*text, *pid);
    if (done == campaigning::too_many) return error("too_many");
    return done == campaigning::ok ? ok() : error("badarg");
  }
  if (what.is_atom("resign")) return e.withdraw(*text, *pid) ? ok() : error("not_campaigning");
  if (what.is_atom("abandon")) return e.abandon(*text, *pid) ? ok() : error("not_campaigning");
  if (!what.is_atom("holds")) return error("badarg");
  auto const held = e.holds(*text, *pid);
  return held ? make(tup(am("ok"), held->token, ms_of(held->lease_left))) : error("not_held");
}

void tell_stream(mirror_changes& to, raft::news const& n) {
  std::visit(
      base::overload{[&](raft::leader_elected const& l) {
                       to.changed(*make(tup(am("leader"), l.node, l.term, l.token)));
                     },
                     [&](raft::leader_lost const& l) { to.changed(*make(tup(am("no_leader"), l.term))); },
                     [&](raft::name_led const& l) {
                       if (shard::parse_name(l.name)) return; // The VM has these from its reports.
                       if (l.node.empty())
                         to.changed(*make(tup(am("unled"), l.name)));
                       else
                         to.changed(*make(tup(am("led"), l.name, l.node, l.token)));
                     },
                     [&](raft::name_refused const& r) {
                       if (!shard::parse_name(r.name)) to.changed(*make(tup(am("no_room"), r.name)));
                     },
                     [&](raft::abstains const& a) {
                       to.changed(*(a.text.empty() ? make(tup(am("abstains"), am("none")))
                                                   : make(tup(am("abstains"), a.text))));
                     },
                     [](auto const&) {}},
      n);
}

void tell_held(mirror_changes& to, hosts::election::holding const& h) {
  if (shard::parse_name(h.name)) return;
  if (h.token == 0)
    to.changed(*make(tup(am("unheld"), h.name, h.pid)));
  else
    to.changed(*make(tup(am("held"), h.name, h.pid, h.token)));
}

void tell_all(mirror_changes& now, hosts::election const& e) {
  if (!e.started()) return;
  now.changed(*make(tup(am("election"), am("started"))));
  auto const s = e.status();
  if (!s.leader.empty()) now.changed(*make(tup(am("leader"), s.leader, s.term, s.token)));
  for (auto const& [name, h] : e.led()) tell_stream(now, raft::name_led{name, h.node, h.token});
  for (auto const& h : e.held()) tell_held(now, h);
  if (auto const why = e.why_abstaining(); !why.empty()) now.changed(*make(tup(am("abstains"), why)));
}

} // namespace

void install_election(router& requests, hosts::election const& e, given const& values) {
  requests.on("election", 2,
              [e = hosts::election(e), values](node::self me, ticket const& whom,
                                               etf::view request) mutable -> answer {
                auto const what = *request.element(1);
                auto const pair = what.tuple<2>();
                if (pair && (*pair)[0].is_atom("start")) return start(e, values, whom, (*pair)[1]);
                if (!e.started()) return error("not_started");
                if (what.is_atom("why_unheld"))
                  return make(tup(am("ok"), why_unheld(e, me.pid().node.text())));
                if (auto const word = what.atom_text()) return plain(e, whom, *word);
                if (pair) return two(e, whom, (*pair)[0], (*pair)[1]);
                auto const three = what.tuple<3>();
                return three ? of_candidate(e, (*three)[0], (*three)[1], (*three)[2]) : error("badarg");
              });
  auto& to = requests.mirror();
  auto all = e;
  all.observe([&to](raft::news const& n) { tell_stream(to, n); });
  all.observe_held([&to](hosts::election::holding const& h) { tell_held(to, h); });
  all.observe_running(
      [&to](bool on) { to.changed(*make(tup(am("election"), am(on ? "started" : "stopped")))); });
  requests.on_snapshot([e](mirror_changes& now) { tell_all(now, e); });
}

} // namespace remora::door
