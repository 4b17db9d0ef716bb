// Discovery from outside: what an application's shim asks the door.
//
//   {discovery, {configure, Options}}     {ok, Ref}: the calling process is the application's front from now on, and
//                                         gets {remora_discovery, Ref, News}. It keeps its Ref when it calls again, and
//                                         is replaced by another that calls. At its end its sources go; links stay
//   {discovery, {once, Options}}          Result: a round of its own, no polling
//   {discovery, refresh}                  Result
//   {discovery, pause}                    ok | {error, ..}; so resume and shutdown
//   {discovery, status}                   {ok, Map}
//   {discovery, awaited}                  {ok, [{Side, Name}]}: the sources, epmds and nodes that the round waits for,
//                                         except those on hosts that this node finds silent
//   {discovery, {report, Ref, Report}}    ok | {error, unknown_front}; a cast will do
//
//   Result: {ok, [Node]}
//         | {error, {discovery_failed, [{Source, Cause, Text}]}}
//         | {error, {connect_failed | disconnect_failed, [{Node, Reason}]}}
//         | {error, paused | shut_down | busy}
//
// All but configure, once, report, status and awaited answer {error, not_configured} while nobody has given settings,
// and {error, badarg} to terms of another kind.
//
// Options: a map, all keys optional, over those of the program's command line, whose sources are kept beside the
// given ones. Its keys are the settings of discovery/settings.cpp, times in ms, and sources => [Source],
// allow => [Pattern], default_basename => Text (for sources without one; else this node's). A wrong one is {error, {option, Key, Text}}. Nothing of a secret is in a Text.
// The Key of a wrong source is its kind.
//
// Source, with texts as binaries, strings or atoms; a path or a secret is {given, Handle} (door/given.hpp), and a
// secret may also be {secret_file, {given, Handle}}. Any kind of discovery/sources.cpp may be written {Kind, Map}:
//
//   local_epmd | {nodes, [Node]} | {epmd, [Host]} | {dns, Basename, Host} | {dns_srv, Basename, Service}
//   {kubernetes, #{basename, namespace, selector, service, addressing => ip | pod | hostname, domain, server,
//                  token_file, ca_file, not_ready, slices, pods}}
//   {kubernetes_dns, #{basename, namespace, service, domain}}
//   {multicast, #{group, port, secret, interface, ttl}} | {hosts_file, Path} | {file, Path} | custom
//
// News: {refreshed, Result} | paused | resumed | stopped | {connect_failed, Side, Node, Reason, NextMs}
//     | {dropped, Side, Node} | {source_failed, Source, Cause, Text}
//
// and what the front is to do, beside what it reports then:
//
//   {connect, Node}      {up, Node} | {connect_failed, Node, Reason}
//   {disconnect, Node}   {disconnected, Node} | {disconnect_failed, Node, Reason}
//   {list, Id}           {listed, Id, {ok, [Node]} | {error, Text}}
//
// Nodes are binaries here: a source lists what it likes, and that is not to become atoms. In a report they may be
// atoms. Reports {up, Node} and {down, Node, Reason} are wanted of every visible node of the application, also of
// those that are there at the beginning.
#include "base/overload.hpp"
#include "door/answers.hpp"
#include "door/discovery_terms.hpp"
#include "door/option_terms.hpp"
#include "door/topics.hpp"

#include "etf/print.hpp"

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {

constexpr std::size_t reason_bytes_max = 1'024;

std::string text_of(etf::view v) {
  if (auto const atom = v.atom_text()) return std::string(*atom);
  if (auto text = v.text(reason_bytes_max)) return std::move(*text);
  return etf::print(v, {.depth = 10, .bytes_max = reason_bytes_max});
}

discovery::answer listing(etf::view outcome) {
  auto const pair = outcome.tuple<2>();
  auto const failed = [](std::string text) {
    return discovery::failed{.why = discovery::cause::by_app, .text = std::move(text)};
  };
  if (!pair) return failed("the application's function answered neither {ok, Nodes} nor {error, Text}");
  if (!(*pair)[0].is_atom("ok")) return failed(text_of((*pair)[1]));
  auto list = (*pair)[1].list();
  discovery::listed out;
  while (list) {
    auto const item = list->next();
    if (!item) break;
    auto text = read_text(*item);
    if (!text) return failed("the application's function listed what is not a valid node name");
    out.nodes.push_back(std::move(*text));
  }
  if (!list || list->tail().what() != etf::kind::nil)
    return failed("the application's function answered no list");
  return out;
}

// False: no report at all; nullopt: not from this front.
std::optional<bool> report(hosts::discoverer& d, etf::reference const& ref, etf::view what) {
  auto const known = [](bool it_is) { return it_is ? std::optional(true) : std::nullopt; };
  auto const arity = what.arity();
  auto const tag = arity && *arity > 1 ? what.element(0)->atom_text() : std::nullopt;
  if (!tag) return false;
  auto const node = read_text(*what.element(1));
  if (*arity == 2 && node) {
    if (*tag == "up") return known(d.link_up(ref, *node));
    if (*tag == "disconnected") return known(d.disconnected(ref, *node, std::nullopt));
  }
  if (*arity == 3 && node) {
    auto reason = text_of(*what.element(2));
    if (*tag == "down") return known(d.link_down(ref, *node, std::move(reason)));
    if (*tag == "connect_failed") return known(d.link_failed(ref, *node, std::move(reason)));
    if (*tag == "disconnect_failed") return known(d.disconnected(ref, *node, std::move(reason)));
  }
  auto const id = *arity == 3 ? what.element(1)->unsigned_integer() : std::nullopt;
  if (id && *tag == "listed") return known(d.listed(ref, *id, listing(*what.element(2))));
  return false;
}

// {remora_discovery, Ref, What}
etf::term say(etf::reference const& front, hosts::discoverer::for_front const& what) {
  auto const said = std::visit(
      base::overload{[](discovery::news const& n) { return to_term(n); },
                     [](discovery::connect const& e) { return make(tup(am("connect"), e.node)); },
                     [](discovery::disconnect const& e) { return make(tup(am("disconnect"), e.node)); },
                     [](hosts::discoverer::list const& e) { return make(tup(am("list"), e.id)); }},
      what);
  return make(tup(am("remora_discovery"), front, said));
}

answer configure(hosts::discoverer& d, given const& all, ticket const& to, etf::view options) {
  auto const who = to.caller();
  if (!who) return error("badarg");
  auto settings = read_settings(options, d.own(), all);
  if (!settings) return option_error(settings.error());
  auto const ref = d.configure(*who, std::move(*settings), say);
  return ref ? make(tup(am("ok"), *ref)) : option_error(ref.error());
}

answer once(hosts::discoverer& d, given const& all, ticket const& to, etf::view options) {
  auto settings = read_settings(options, {}, all);
  if (!settings) return option_error(settings.error());
  settings->dns_servers = settings->dns_servers.empty() ? d.own().dns_servers : settings->dns_servers;
  auto const begun =
      d.run_once(std::move(*settings), [to](discovery::result const& r) { to.reply(to_term(r)); });
  if (!begun) return option_error(begun.error());
  to.on_abandoned(*begun, false);
  return std::nullopt;
}

etf::term awaited_answers(hosts::discoverer const& d) {
  std::vector<etf::term> all;
  for (auto const& one : d.awaited()) all.push_back(make(tup(am(discovery::name_of(one.by)), one.from)));
  return make(tup(am("ok"), all));
}

answer plain(hosts::discoverer& d, node::core const& node, ticket const& to, std::string_view what) {
  auto const with_nodes = [to](discovery::result const& r) { to.reply(to_term(r)); };
  auto const without = [to](discovery::result const& r) {
    to.reply(r.was == discovery::result::what::ok ? make(am("ok")) : to_term(r));
  };
  if (what == "status") return make(tup(am("ok"), to_term(d.status(), d.configured(), node.now())));
  if (what == "awaited") return awaited_answers(d);
  bool known = true;
  if (what == "refresh")
    known = d.refresh(with_nodes);
  else if (what == "pause")
    known = d.pause(without);
  else if (what == "resume")
    known = d.resume(without);
  else if (what == "shutdown")
    known = d.shutdown(without);
  else
    return error("badarg");
  return known ? std::nullopt : answer(error("not_configured"));
}

answer answer_to(hosts::discoverer& d, given const& all, node::core const& node, ticket const& to,
                 etf::view request) {
  if (auto const word = request.atom_text()) return plain(d, node, to, *word);
  if (auto const two = request.tuple<2>()) {
    if ((*two)[0].is_atom("configure")) return configure(d, all, to, (*two)[1]);
    if ((*two)[0].is_atom("once")) return once(d, all, to, (*two)[1]);
  }
  auto const three = request.tuple<3>();
  auto const ref = three && (*three)[0].is_atom("report") ? (*three)[1].as_reference() : std::nullopt;
  if (!ref) return error("badarg");
  auto const done = report(d, *ref, (*three)[2]);
  if (!done) return error("unknown_front");
  return *done ? make(am("ok")) : error("badarg");
}

} // namespace

void install_discovery(node::core& node, router& requests, hosts::discoverer const& d, given const& all) {
  requests.on(
      "discovery", 2,
      [&node, all, d = hosts::discoverer(d)](node::self, ticket const& to, etf::view request) mutable {
        return answer_to(d, all, node, to, *request.element(1));
      });
}

} // namespace remora::door
