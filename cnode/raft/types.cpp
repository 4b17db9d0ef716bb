#include "raft/types.hpp"

#include "base/overload.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <array>

namespace remora::raft {

namespace {

template <class Enum, std::size_t N>
std::string_view word(std::array<std::string_view, N> const& words, Enum e) {
  return words.at(static_cast<std::size_t>(e));
}

std::string describe(configuration const& c) {
  if (c.cluster == 0) return "no configuration";
  std::vector<std::string> names;
  for (auto const& v : c.voters) names.push_back(v.instance == 0 ? v.node + "?" : v.node);
  return fmt::format("{}.{} [{}]", c.term, c.version, fmt::join(names, " "));
}

std::string describe(result const& r) {
  return std::visit(base::overload{[](done) { return std::string("done"); },
                                   [](led_by const& l) { return fmt::format("{} {}", l.node, l.token); },
                                   [](failure f) { return std::string(name_of(f)); }},
                    r);
}

} // namespace

std::string_view name_of(failure f) {
  return word(std::array<std::string_view, 16>{"not_configured", "no_leader", "not_leader", "unknown_node",
                                               "is_voter", "not_voter", "busy", "too_many", "timeout",
                                               "stale_token", "unknown_token", "stopped", "automatic_voters",
                                               "not_automatic", "has_leader", "node_runs"},
              f);
}
std::string_view name_of(role r) {
  return word(std::array<std::string_view, 6>{"unconfigured", "observer", "abstaining", "follower",
                                              "candidate", "leader"},
              r);
}

std::string describe(event const& e) {
  return std::visit(
      base::overload{
          [](start const& s) {
            if (!s.state) return std::string("start without state");
            return fmt::format("start term {} vote {} {}", s.state->term,
                               s.state->voted_for.empty() ? "-" : s.state->voted_for,
                               describe(s.state->config));
          },
          [](tick const&) { return std::string("tick"); },
          [](message const& m) { return fmt::format("message {} {} bytes", m.node, m.bytes.size()); },
          [](peer_up const& p) { return "peer_up " + p.node; },
          [](peer_down const& p) { return "peer_down " + p.node; },
          [](saved const& s) { return fmt::format("saved {}", s.id); },
          [](save_failed const& s) { return fmt::format("save_failed {} {}", s.id, s.text); },
          [](suspected_dead const& s) { return "suspected_dead " + s.node; },
          [](seen const& s) { return fmt::format("seen [{}]", fmt::join(s.nodes, " ")); },
          [](configure const&) { return std::string("configure"); },
          [](elect const& r) { return fmt::format("elect {}", r.id); },
          [](transfer const& r) { return fmt::format("transfer {} {}", r.id, r.to); },
          [](add_voter const& r) { return fmt::format("add_voter {} {}", r.id, r.node); },
          [](remove_voter const& r) { return fmt::format("remove_voter {} {}", r.id, r.node); },
          [](check_token const& r) { return fmt::format("check_token {} {}", r.id, r.token); },
          [](raise const& r) { return fmt::format("raise {} {}", r.id, r.token); },
          [](campaign const& c) { return fmt::format("campaign {} {}", c.owner, c.name); },
          [](withdraw const& c) { return fmt::format("withdraw {}", c.owner); },
          [](stop const&) { return std::string("stop"); },
          [](recover const& r) { return fmt::format("recover {}", r.id); },
          [](singleton_fails const&) { return std::string("singleton_fails"); },
          [](lease_answer const& a) {
            auto const outcome =
                word(std::array<std::string_view, 4>{"failed", "found", "missing", "conflict"}, a.outcome);
            return fmt::format("lease_answer {} {} {} term {}", a.id, outcome, a.record.holder,
                               a.record.term);
          },
          [](inquiry_answer const& a) {
            auto const outcome =
                word(std::array<std::string_view, 5>{"failed", "not_running", "in_no_cluster", "in_cluster",
                                                     "has_companion"},
                     a.outcome);
            return fmt::format("inquiry_answer {} {} {}", a.id, outcome, a.text);
          },
      },
      e);
}

std::string describe(news const& n) {
  return std::visit(
      base::overload{
          [](leader_elected const& e) {
            return fmt::format("leader_elected {} term {} token {}", e.node, e.term, e.token);
          },
          [](leader_lost const& e) { return fmt::format("leader_lost term {}", e.term); },
          [](configured const& e) { return "configured " + describe(e.config); },
          [](name_won const& e) { return fmt::format("name_won {} {} token {}", e.owner, e.name, e.token); },
          [](name_refused const& e) { return fmt::format("name_refused {} {}", e.owner, e.name); },
          [](name_lost const& e) { return fmt::format("name_lost {} {}", e.owner, e.name); },
          [](name_led const& e) {
            return e.node.empty() ? fmt::format("name_led {} by nobody", e.name)
                                  : fmt::format("name_led {} {} token {}", e.name, e.node, e.token);
          },
          [](abstains const& e) { return "abstains: " + e.text; },
          [](foreign_cluster const& e) { return "foreign_cluster " + e.node; },
          [](distrusted const& e) { return fmt::format("distrusted {}: {}", e.node, e.text); },
      },
      n);
}

std::string describe(effect const& e) {
  return std::visit(
      base::overload{
          [](send const& s) { return fmt::format("send {} {} bytes", s.node, s.bytes.size()); },
          [](persist const& p) {
            return fmt::format("persist {} term {} vote {} {}", p.id, p.state.term,
                               p.state.voted_for.empty() ? "-" : p.state.voted_for, describe(p.state.config));
          },
          [](reply const& r) { return fmt::format("reply {} {}", r.id, describe(r.result)); },
          [](tell const& t) { return "tell " + describe(t.news); },
          [](lease_request const& r) {
            auto const verb = word(std::array<std::string_view, 3>{"get", "create", "update"}, r.verb);
            return fmt::format("lease_request {} {} {} term {}", r.id, verb, r.record.holder, r.record.term);
          },
          [](inquiry const& i) {
            auto const topic =
                word(std::array<std::string_view, 3>{"cluster", "companion", "connection"}, i.about);
            return fmt::format("inquiry {} {} about its {}", i.id, i.node, topic);
          },
      },
      e);
}

std::string way_out(options const& o, std::string_view own_node) {
  if (has_lease(o))
    return fmt::format("there is no leader until a node of this application holds the {} {}",
                       words_of(o).lease, o.kubernetes_lease + o.postgres_lease);
  if (o.cluster_size == 0)
    return "a majority of the voters must run and be connected, each with a state directory";
  return fmt::format("the election waits for the missing nodes; if those have stopped for good, run "
                     "`remora election recover --node {}` on that node's host",
                     own_node);
}

} // namespace remora::raft
