// remora members, remora leader, remora election: what a remora node says of the members of its cluster and
// of its leader. They ask its door, the process `remora` (door/membership.cpp,
// door/election.cpp).
#include "cli/output.hpp"
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "etf/print.hpp"
#include "etf/reader.hpp"
#include "face/reading.hpp"

#include <fmt/format.h>

#include <array>
#include <utility>

namespace remora::cli {

using etf::am;
using etf::make;
using etf::tup;
using face::text_in;
using face::text_of;

namespace {

// What a node does not do, and why (raft::failure, and the words of the door). Some words mean something else where
// `request` was refused.
std::string why_not(std::string_view what, std::string const& node, std::string_view request) {
  if (what == "too_many" && request == "raise")
    return fmt::format("{} refused: the token is too large, and would leave too few above it", node);
  if (what == "not_voter" && request == "raise")
    return fmt::format("{} refused: it has no --state-dir, so it stores no terms; run this on each voter",
                       node);
  if (what == "no_leader" && request == "remove")
    return fmt::format("{} refused: there is no leader, or there would be none without this voter", node);
  if (what == "not_voter" && request == "recover")
    return fmt::format("{} refused: it cannot lead, because it is draining, is an observer or has priority 0",
                       node);
  if (what == "badarg" && request == "recover")
    return fmt::format("{} refused: its release does not know --force, and needs none", node);
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 16> all{{
      {"not_configured", "there are no voters yet; give all nodes --cluster-size, or --voters"},
      {"no_leader", "there is no leader; retry when a majority of the voters is connected"},
      {"not_leader", "the node is not the leader"},
      {"unknown_node", "that node is not connected to the leader, or does not take part in elections"},
      {"is_voter", "it is already a voter"},
      {"not_voter", "it is not a voter"},
      {"busy", "another change of the voters is in progress; retry later"},
      {"too_many", "the maximum number of voters is reached; remove one first"},
      {"timeout", "the voters did not answer in time; check with `remora leader` whether there is a leader"},
      {"stopped", "the node left the election during the request"},
      {"automatic_voters",
       "the voters are chosen automatically here; drain or stop a node to take its vote away"},
      {"not_automatic",
       "only automatic voters (--cluster-size) are recovered this way, not named ones or a Lease"},
      {"has_leader", "it has a leader, so there is nothing to recover"},
      {"node_runs",
       "a listed node still runs, so a new cluster could run each singleton twice; `remora doctor` "
       "names it. Stop it, or add --force if it is no part of this application"},
      {"not_allowed", "permission denied; run this on the node's host, as the node's user"},
      {"badarg", "that is not a valid node name, or not a valid token"},
  }};
  for (auto const& [word, sentence] : all)
    if (word == what) return fmt::format("{} refused: {}", node, sentence);
  return fmt::format("{} refused: {}", node, what);
}

// A sentence for what is no {ok, ..}.
std::string explain(std::string const& node, std::string_view service, node::call_result const& answer,
                    std::string_view request = {}) {
  if (!answer) {
    if (answer.error().reason->is_atom("noproc")) return lacks_companion(node);
    if (answer.error().reason->is_atom("timeout"))
      return fmt::format("{} did not answer in time; the request may still take effect", node);
    return why_failed(fmt::format("asking {}", node), *answer.error().reason);
  }
  auto const pair = (*answer)->tuple<2>();
  if (pair && (*pair)[1].is_atom("not_started"))
    return fmt::format("{} is not running {}; start it with `remora run --{}`, or from its application", node,
                       service, service);
  if (auto const word = pair ? (*pair)[1].atom_text() : std::nullopt) return why_not(*word, node, request);
  return fmt::format("{} answered {}", node, etf::print(pair ? (*pair)[1] : **answer));
}

// Node, Status, Incarnation, Map as a line.
std::string line_of(etf::view node, etf::view status, etf::view map) {
  auto const companion = text_of(map, "companion");
  auto const address = text_of(map, "address");
  std::string more = text_of(map, "kind");
  if (address != "none") more += " at " + address;
  if (companion != "none") more += ", companion " + companion;
  return fmt::format("{:<32} {:<8} {}", text_in(node), text_in(status), more);
}

int print_members(client_options const& o, etf::view list) {
  if (o.json) {
    print_term(o, list);
    return exit_ok;
  }
  for (auto const item : face::items_in(list))
    if (auto const four = item.tuple<4>()) print_line(line_of((*four)[0], (*four)[1], (*four)[3]));
  return exit_ok;
}

void print_change(client_options const& o, etf::view change) {
  auto const arity = change.arity().value_or(0);
  auto const tag = arity > 0 ? change.element(0)->atom_text() : std::nullopt;
  if (!tag) return;
  bool const ours = *tag == "member" || *tag == "unmember" || *tag == "member_leader" ||
                    *tag == "member_event" || *tag == "membership";
  if (!ours) return;
  if (o.json) return static_cast<void>(print_term(o, change));
  if (*tag == "member" && arity == 5)
    print_line(line_of(*change.element(1), *change.element(2), *change.element(4)));
  else if (*tag == "unmember" && arity == 2)
    print_line(fmt::format("{:<32} forgotten", text_in(*change.element(1))));
  else if (*tag == "member_event" && arity == 4)
    print_line(fmt::format("{:<32} event    {}: {}", text_in(*change.element(1)), text_in(*change.element(2)),
                           etf::print(*change.element(3))));
  else if (*tag == "membership" && arity == 2 && change.element(1)->is_atom("stopped"))
    print_line("membership was stopped");
}

// The stream of changes, until the node is lost or we are told to stop.
node::task<int> watch(node::self me, client_options const& o, std::string const& node) {
  auto const stream = co_await ask_door(me, o, node, make(am("mirror")));
  if (!value_of(stream)) co_return refused(explain(node, "membership", stream));
  me.monitor(node::destination("remora", node));
  while (true) {
    auto const message = co_await me.receive();
    auto const five = message->tuple<5>();
    if (!five) continue;
    if ((*five)[0].is_atom("DOWN"))
      co_return refused(fmt::format("lost the connection to {}: {}", node, etf::print((*five)[4])));
    if (!(*five)[0].is_atom("remora_mirror")) continue;
    for (auto const change : face::items_in((*five)[4])) print_change(o, change);
    if (has_output_failed()) co_return exit_failed; // nobody reads any more
  }
}

} // namespace

int members(client_options const& o, std::string node, bool watching) {
  return visit_companion(
      o, node,
      [&](node::self me) -> node::task<int> {
        auto const request = make(tup(am("membership"), am("members")));
        auto const answer = co_await ask_door(me, o, node, request);
        auto const list = value_of(answer);
        if (!list) co_return refused(explain(node, "membership", answer));
        if (watching) co_return co_await watch(me, o, node);
        co_return print_members(o, *list);
      },
      watching ? exit_ok : exit_failed);
}

int leader(client_options const& o, std::string node) {
  return visit_companion(o, node, [&](node::self me) -> node::task<int> {
    auto const request = make(tup(am("election"), am("status")));
    auto const answer = co_await ask_door(me, o, node, request);
    auto const status = value_of(answer);
    if (!status) co_return refused(explain(node, "election", answer));
    auto const who = text_of(*status, "leader");
    if (o.json)
      print_term(o, *status);
    else if (who != "none")
      print_line(fmt::format("{} leads in term {} with token {}", who, text_of(*status, "term"),
                             text_of(*status, "token")));
    if (who != "none") co_return exit_ok;
    if (!text_of(*status, "why_no_leader").empty())
      co_return refused(fmt::format("{} knows no leader: {}", node, text_of(*status, "why_no_leader")));
    auto const why = text_of(*status, "abstains");
    co_return refused(
        text_of(*status, "role") == "unconfigured"
            ? fmt::format(
                  "{} has no voters yet; give all nodes --cluster-size, --voters or --bootstrap-expect", node)
            : fmt::format("{} knows no leader in term {}{}{}", node, text_of(*status, "term"),
                          why == "none" ? "" : "; it does not vote: ", why == "none" ? "" : why));
  });
}

int change_voters(client_options const& o, std::string const& ask_node, bool add, std::string const& voter) {
  if (!etf::is_node_name(voter))
    return refused(fmt::format("{} is not a valid node name; a node name is NAME@HOST", voter), exit_usage);
  auto const* const what = add ? "add" : "remove";
  return ask_as_owner(o, ask_node, make(tup(am("election"), tup(am(what), voter))), timeout_of(o),
                      [&](node::call_result const& answer) -> int {
                        if (!answer || !(*answer)->is_atom("ok"))
                          return refused(explain(ask_node, "election", answer, what));
                        print_line(fmt::format("{} {}", voter, add ? "votes" : "no longer votes"));
                        return exit_ok;
                      });
}

int recover_election(client_options const& o, std::string const& ask_node, bool is_forced) {
  return ask_as_owner(o, ask_node, make(tup(am("election"), am(is_forced ? "force_recover" : "recover"))),
                      timeout_of(o), [&](node::call_result const& answer) -> int {
                        auto const led = answer ? (*answer)->tuple<3>() : std::nullopt;
                        if (!led) return refused(explain(ask_node, "election", answer, "recover"));
                        print_line(
                            fmt::format("{} leads a new cluster, and the connected nodes join it", ask_node));
                        return exit_ok;
                      });
}

int raise_tokens(client_options const& o, std::string const& ask_node, std::uint64_t token) {
  return ask_as_owner(
      o, ask_node, make(tup(am("election"), tup(am("raise"), token))), timeout_of(o),
      [&](node::call_result const& answer) -> int {
        if (!answer || !(*answer)->is_atom("ok"))
          return refused(explain(ask_node, "election", answer, "raise"));
        print_line(fmt::format("{} now only takes part in elections with a token above {}", ask_node, token));
        return exit_ok;
      });
}

} // namespace remora::cli
