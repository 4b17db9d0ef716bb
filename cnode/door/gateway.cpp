// What the gateway of a hidden companion reports (hosts/gateway.hpp), and how hidden companions introduce themselves:
//
//   {gateway, {attach, [Peer]}}      ok; the caller is the gateway from now on. Peer is {Node, Creation, Remora | none}: a
//                                    visible peer of the VM, and the remora node that stands for it
//   {gateway, {peer, Peer}}   {gateway, {lost, Node, Reason}}
//   {gateway, {names, [{Name, Pid | undefined}], [{Id, Outcome}]}}
//                                    changes of `global`, and answers: yes | {no, Holder | named} | {timeout, Node}
//   {gateway, complete}              all names have been reported since the attach
//   {gateway, awaited}               [Node]: the remora nodes whose first connection is still being made
//   member                           ok; the node that asks takes part in scopes, membership and elections
//
// The gateway is sent {remora_gateway, What}, where What is {request, Id, Request} about a name, {scope, Scope} for each pg
// scope that runs here, {probe, Node, ReplyTo} or {disconnect, Node}.
#include "door/answers.hpp"
#include "door/topics.hpp"

#include <optional>
#include <string>
#include <utility>

namespace remora::door {

namespace {

using vm_peer_entry = std::pair<std::string, global::hidden_mesh::vm_peer>;

std::optional<vm_peer_entry> read_vm_peer(etf::view v) {
  auto const three = v.tuple<3>();
  if (!three) return std::nullopt;
  auto const name = (*three)[0].atom_text();
  auto const creation = (*three)[1].unsigned_integer();
  auto const remora = (*three)[2].atom_text();
  if (!name || !creation || !remora) return std::nullopt;
  return vm_peer_entry{std::string(*name),
                       {.creation = static_cast<std::uint32_t>(*creation),
                        .remora = std::string(*remora == "none" ? "" : *remora)}};
}

global::outcome read_outcome(etf::view v) {
  using what = global::outcome::what;
  if (v.is_atom("yes")) return {};
  auto const pair = v.tuple<2>();
  if (pair && (*pair)[0].is_atom("no")) return {.said = what::no, .holder = (*pair)[1].as_pid()};
  if (auto const silent = pair ? (*pair)[1].atom_text() : std::nullopt)
    return {.said = what::timeout, .node = etf::atom(*silent)};
  return {.said = what::busy};
}

class gateway_reports {
public:
  gateway_reports(hosts::gateway way, std::optional<hosts::names> n)
      : way_(std::move(way)), names_(std::move(n)) {}

  answer operator()(node::self me, ticket const& to, etf::view request) {
    auto const what = *request.element(1);
    if (what.is_atom("awaited")) return etf::atoms(way_.awaited());
    auto const who = to.caller();
    if (!who || who->node != to.speaker() || !me.node().options().hidden) return error("badarg");
    auto const pair = what.tuple<2>();
    if (pair && (*pair)[0].is_atom("attach")) return attach(*who, (*pair)[1]);
    if (!way_.is_attached(*who)) return error("not_attached");
    return report(what) ? ok() : error("badarg");
  }

private:
  etf::term attach(etf::pid const& who, etf::view list) {
    auto items = list.list();
    if (!items) return error("badarg");
    global::hidden_mesh::vm_peers peers;
    while (auto const item = items->next()) {
      auto peer = read_vm_peer(*item);
      if (!peer) return error("badarg");
      peers.insert(std::move(*peer));
    }
    way_.attach(who, peers);
    return ok();
  }

  bool report(etf::view what) {
    if (what.is_atom("complete")) {
      if (names_) names_->of_vm().complete();
      return true;
    }
    if (auto const pair = what.tuple<2>(); pair && (*pair)[0].is_atom("peer")) {
      auto const peer = read_vm_peer((*pair)[1]);
      if (peer) way_.report_peer(peer->first, peer->second);
      return peer.has_value();
    }
    auto const three = what.tuple<3>();
    if (three && (*three)[0].is_atom("names")) return report_names((*three)[1], (*three)[2]);
    if (!three || !(*three)[0].is_atom("lost") || !(*three)[1].is_atom() || !(*three)[2].is_atom())
      return false;
    way_.report_loss(std::string(*(*three)[1].atom_text()), std::string(*(*three)[2].atom_text()));
    return true;
  }

  bool report_names(etf::view changes, etf::view answers) {
    auto each_change = changes.list();
    auto each_answer = answers.list();
    if (!each_change || !each_answer) return false;
    if (!names_) return true;
    while (auto const one = each_change->next())
      if (auto const pair = one->tuple<2>()) names_->of_vm().put((*pair)[0], (*pair)[1].as_pid());
    while (auto const one = each_answer->next())
      if (auto const pair = one->tuple<2>(); pair && (*pair)[0].unsigned_integer())
        names_->of_vm().answer(*(*pair)[0].unsigned_integer(), read_outcome((*pair)[1]));
    return true;
  }

  hosts::gateway way_;
  std::optional<hosts::names> names_;
};

} // namespace

void install_gateway(router& requests, hosts::gateway const& way, std::optional<hosts::names> const& n) {
  requests.on("gateway", 2, gateway_reports(way, n));
  requests.on("member", 0,
              [way = hosts::gateway(way)](node::self me, ticket const&, etf::view) mutable -> answer {
                way.hear_member(std::string(me.speaker().text()));
                return ok();
              });
}

} // namespace remora::door
