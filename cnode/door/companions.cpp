// Which nodes are companions of VMs. An application counts its own nodes, the VMs: two VMs of five are no majority, though
// they and their companions are four nodes. So each companion tells the nodes that it is connected to whose it is:
//
//   {companion_of, Vm}     ok; a cast, by the companion itself
//   {companion, Node}      in the stream (mirror.hpp), after Node's {up, ..}; until its {down, ..}
//   {companion_of, Node, Vm}   follows it
//
// In the same way, `only_dials` and {only_dials, Node} say that other machines cannot connect to a node (global/partitions.hpp).
#include "door/answers.hpp"
#include "door/topics.hpp"
#include "hosts/host.hpp"

#include <map>
#include <set>

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {

// Has a process, to send from, once there is an application.
struct introductions final : hosts::host {
  explicit introductions(node::core& node) : host(node, {}, "remora_companions:init/1") {}

  std::optional<std::string> vm{};
  std::map<std::string, std::string, std::less<>> companions{}; // of the peers, with their VMs
  std::set<std::string, std::less<>> only_dialling{};

  void serve(std::string const& app) {
    vm = app;
    need_process();
    for (auto const& peer : node().peers(true, true)) introduce(peer);
  }
  void introduce(std::string const& peer) {
    if (!vm || peer == *vm) return;
    later([this, peer] {
      if (vm) cast(peer, make(tup(am("companion_of"), am(*vm))));
    });
  }
  void say_only_dials(std::string const& peer) {
    need_process();
    later([this, peer] { cast(peer, make(am("only_dials"))); });
  }

private:
  void cast(std::string const& peer, etf::term const& request) {
    self().send({"remora", peer}, make(tup(am("$gen_cast"), *request)), false);
  }
  void hear(etf::term const&) override {}
  std::optional<base::time_point> next_deadline() const override { return std::nullopt; }
  void tick() override {}
};

void tell_companion(mirror_changes& to, std::string_view node, std::string_view vm) {
  to.changed(*make(tup(am("companion"), am(node))));
  to.changed(*make(tup(am("companion_of"), am(node), am(vm))));
}

void tell_only_dials(mirror_changes& to, std::string_view node) {
  to.changed(*make(tup(am("only_dials"), am(node))));
}

} // namespace

void install_companions(node::core& node, router& requests, hosts::application a,
                        std::optional<hosts::gateway> way, std::optional<hosts::names> const& n) {
  auto const all = std::make_shared<introductions>(node);
  a.observe([all](hosts::application::change what, std::string const& vm) {
    if (what == hosts::application::change::here) all->serve(vm);
    if (what == hosts::application::change::gone) all->vm.reset();
  });
  node.observe_peers([all, only_dials = node.options().only_dials](node::effect const& e) {
    if (auto const* const up = std::get_if<node::peer_up>(&e)) {
      all->introduce(up->node);
      if (only_dials) all->say_only_dials(up->node);
    }
    if (auto const* const down = std::get_if<node::peer_down>(&e)) {
      all->companions.erase(down->node);
      all->only_dialling.erase(down->node);
    }
  });
  auto& stream = requests.mirror();
  requests.on("companion_of", 2,
              [all, &stream, way, n](node::self me, ticket const&, etf::view request) mutable -> answer {
                std::string const who(me.speaker().text());
                if (!request.element(1)->is_atom() || !me.node().connected(who)) return error("badarg");
                std::string const vm(*request.element(1)->atom_text());
                if (all->companions.emplace(who, vm).second) tell_companion(stream, who, vm);
                if (way) way->hear_companion(who, vm);
                if (n) n->note_companion(etf::atom(who), etf::atom(vm));
                return ok();
              });
  requests.on("only_dials", 0, [all, &stream, n](node::self me, ticket const&, etf::view) -> answer {
    std::string const who(me.speaker().text());
    if (!me.node().connected(who)) return error("badarg");
    if (all->only_dialling.insert(who).second) tell_only_dials(stream, who);
    if (n) n->note_only_dials(etf::atom(who));
    return ok();
  });
  requests.on_snapshot([all](mirror_changes& now) {
    for (auto const& one : all->only_dialling) tell_only_dials(now, one);
    for (auto const& [one, vm] : all->companions) tell_companion(now, one, vm);
  });
}

} // namespace remora::door
