#include "hosts/gateway.hpp"

#include "base/node_name.hpp"
#include "etf/builder.hpp"
#include "etf/reader.hpp"
#include "hosts/core_host.hpp"
#include "hosts/host.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <utility>

namespace remora::hosts {

using etf::am;
using etf::make;
using etf::tup;

struct gateway::shared : host {
  explicit shared(node::core& node) : host(node, {}, "remora_gateway:init/1") {}

  struct attachment {
    etf::pid pid;
    etf::reference monitor;
  };
  std::optional<attachment> who{};
  std::string vm{};                          // It stays after the gateway has gone.
  std::optional<global::hidden_mesh> mesh{}; // From the first attach on.
  std::map<std::string, std::string, std::less<>> vm_of_companion{};
  std::set<std::string> dialled{}; // This node has opened the connections to these peers.
  observers<change const&> changes{};
  mesh_dialler dialler{};
  bool is_vm_joining = false;
  observers<> joins_begin{};

  void on_peer(node::effect const& e);
  void came(std::string const& peer);
  void introduce(std::string const& peer);
  void sees(std::string const& peer, global::hidden_mesh::vm_peer const& about, bool at_once);
  void lost(std::string const& peer, std::string const& reason);
  void list_link(std::string const& remora, bool peer_dials_too = false) const;
  void lose_all_but(global::hidden_mesh::vm_peers const& kept);
  std::optional<std::string> companion_of(std::string_view peer) const;
  void leave_to_companion(std::string const& peer);

  void hear(etf::term const& message) override;
  std::optional<base::time_point> next_deadline() const override { return std::nullopt; }
  void tick() override {}
};

void gateway::shared::on_peer(node::effect const& e) {
  if (auto const* const up = std::get_if<node::peer_up>(&e); up != nullptr) {
    if (!up->incoming) dialled.insert(up->node);
    if (mesh) came(up->node);
  }
  auto const* const down = std::get_if<node::peer_down>(&e);
  if (down == nullptr) return;
  dialled.erase(down->node);
  if (auto const gone = vm_of_companion.extract(down->node))
    changes.tell({.kind = change::what::companion_down, .node = gone.mapped(), .reason = down->reason});
  if (mesh) mesh->disconnected(down->node);
}

void gateway::shared::came(std::string const& peer) {
  mesh->connected(peer);
  if (peer == vm) return;
  later([this, peer] {
    introduce(peer);
    leave_to_companion(peer);
  });
}

// Only remora nodes have this process. They answer with the same cast, and each end counts the other once it has heard it.
void gateway::shared::introduce(std::string const& peer) {
  self().send({"remora", peer}, make(tup(am("$gen_cast"), am("member"))), false);
}

// Two companions usually learn of each other together, and then both want to dial.
void gateway::shared::sees(std::string const& peer, global::hidden_mesh::vm_peer const& about, bool at_once) {
  std::string former;
  if (auto const before = mesh->peers().find(peer); before != mesh->peers().end()) {
    if (before->second == about) return;
    former = before->second.remora;
    if (before->second.creation != about.creation) lost(peer, "connection_closed");
  }
  mesh->vm_sees(peer, about);
  if (former != about.remora) list_link(former);
  list_link(about.remora, !at_once && about.remora != peer);
  changes.tell({.kind = change::what::vm_sees, .node = peer});
}

void gateway::shared::lost(std::string const& peer, std::string const& reason) {
  if (!mesh->peers().contains(peer)) return;
  auto const remora = mesh->peers().at(peer).remora;
  mesh->vm_lost(peer);
  list_link(remora);
  changes.tell({.kind = change::what::vm_lost, .node = peer, .reason = reason});
}

void gateway::shared::list_link(std::string const& remora, bool peer_dials_too) const {
  if (remora.empty() || !dialler) return;
  auto const what = mesh->wants(remora) ? discovery::need::always : discovery::need::none;
  dialler({discovery::side::companion, remora, what, peer_dials_too});
}

void gateway::shared::lose_all_but(global::hidden_mesh::vm_peers const& kept) {
  for (auto const& [peer, about] : global::hidden_mesh::vm_peers(mesh->peers()))
    if (!kept.contains(peer)) lost(peer, "connection_closed");
}

std::optional<std::string> gateway::shared::companion_of(std::string_view peer) const {
  for (auto const& [companion, its_vm] : vm_of_companion)
    if (its_vm == peer) return companion;
  return std::nullopt;
}

// Discovery may have dialled a VM before its companion ran.
void gateway::shared::leave_to_companion(std::string const& peer) {
  if (dialled.contains(peer) && companion_of(peer) && !node().is_member(peer))
    node().disconnect(peer, "has_companion");
}

void gateway::shared::hear(etf::term const& message) {
  auto const down = message->tuple<5>();
  if (!down || !(*down)[0].is_atom("DOWN") || !who || (*down)[1].as_reference() != who->monitor) return;
  who.reset();
  is_vm_joining = false;
  lose_all_but({});
  changes.tell({.kind = change::what::detached});
}

gateway::gateway(node::core& node) : all_(std::make_shared<shared>(node)) {
  node.observe_peers([weak = std::weak_ptr(all_)](node::effect const& e) {
    if (auto const all = weak.lock()) all->on_peer(e);
  });
}

void gateway::set_dialler(mesh_dialler dialler) const { all_->dialler = std::move(dialler); }

void gateway::list_links() const {
  for (auto const& [peer, about] : vm_peers()) all_->list_link(about.remora);
}

void gateway::dial_failed(std::string const& peer) const {
  if (active()) all_->mesh->dial_failed(peer, all_->node().now());
}

void gateway::attach(etf::pid const& who, global::hidden_mesh::vm_peers const& peers) {
  auto& a = *all_;
  a.need_process();
  if (a.who) a.self().demonitor(a.who->monitor);
  a.who = shared::attachment{.pid = who, .monitor = a.self().monitor(who)};
  a.vm = who.node.text();
  if (!a.mesh) {
    a.mesh.emplace(std::string(a.node().name().text()));
    for (auto const& peer : a.node().peers(true, true)) a.came(peer);
  }
  a.node().count_as_member(a.vm);
  a.lose_all_but(peers);
  for (auto const& [peer, about] : peers) a.sees(peer, about, true);
  a.changes.tell({.kind = change::what::attached, .node = a.vm});
}

bool gateway::is_attached(etf::pid const& who) const { return all_->who && all_->who->pid == who; }

void gateway::report_peer(std::string const& node, global::hidden_mesh::vm_peer const& peer) {
  all_->sees(node, peer, false);
}

void gateway::report_loss(std::string const& node, std::string const& reason) { all_->lost(node, reason); }

void gateway::set_vm_joining(bool is_joining) const {
  if (!all_->node().options().hidden) return;
  if (is_joining && !all_->is_vm_joining) all_->joins_begin.tell();
  all_->is_vm_joining = is_joining;
}

bool gateway::is_vm_joining() const { return all_->is_vm_joining; }
void gateway::before_vm_joins(std::function<void()> told) const { all_->joins_begin.add(std::move(told)); }

// A hidden node without a gateway, such as a command, stays outside the cluster.
void gateway::hear_member(std::string const& peer) {
  auto& a = *all_;
  if ((a.node().options().hidden && !active()) || !a.node().connected(peer) || a.node().is_member(peer))
    return;
  a.need_process();
  a.introduce(peer);
  a.node().count_as_member(peer);
}

void gateway::hear_companion(std::string const& peer, std::string const& vm) {
  all_->vm_of_companion.insert_or_assign(peer, vm);
  all_->changes.tell({.kind = change::what::companion_up, .node = vm});
  if (active()) all_->later([a = all_.get(), vm] { a->leave_to_companion(vm); });
}

bool gateway::active() const { return all_->mesh.has_value(); }
bool gateway::attached() const { return all_->who.has_value(); }
std::string const& gateway::vm() const { return all_->vm; }

global::hidden_mesh::vm_peers const& gateway::vm_peers() const {
  static global::hidden_mesh::vm_peers const none;
  return active() ? all_->mesh->peers() : none;
}

bool gateway::is_behind_vm(std::string_view node) const {
  auto const found = vm_peers().find(node);
  return found != vm_peers().end() && found->second.remora != node;
}

std::optional<std::string> gateway::companion_of(std::string_view vm) const { return all_->companion_of(vm); }

bool gateway::has_companion(std::string_view node) const {
  return active() &&
         ((is_behind_vm(node) && !vm_peers().find(node)->second.remora.empty()) || companion_of(node));
}

bool gateway::is_hidden_companion(std::string_view peer) const {
  return all_->node().is_hidden(peer) && !base::vm_of_companion(peer).empty();
}

std::vector<std::string> gateway::cluster_nodes() const {
  auto out = all_->node().members();
  for (auto const& [peer, about] : vm_peers())
    if (!all_->node().is_member(peer)) out.push_back(peer);
  std::sort(out.begin(), out.end());
  return out;
}

std::vector<std::string> gateway::awaited() const {
  if (!active()) return {};
  auto out = all_->mesh->untried();
  for (auto const& peer : all_->node().peers(true, true))
    if (all_->mesh->wants(peer) && !all_->node().is_member(peer)) out.push_back(peer);
  return out;
}

bool gateway::looks_for(std::string_view node) const {
  return active() && (all_->mesh->wants(node) || !base::vm_of_companion(node).empty());
}

std::vector<std::string> gateway::missing() const {
  return active() ? all_->mesh->missing(all_->node().now()) : std::vector<std::string>();
}

bool gateway::send(etf::view request) const {
  if (attached()) all_->self().send(all_->who->pid, make(tup(am("remora_gateway"), request)), false);
  return attached();
}

// A companion says whose it is as soon as it is connected, so that is known after one round trip. If it is refused for a
// reason that its VM shares, the VM is not tried.
node::task<base::result<void, node::no_connection>> gateway::reach(node::self me, std::string peer) const {
  using result = base::result<void, node::no_connection>;
  static constexpr std::array<std::string_view, 4> of_the_whole_host{"other_cluster", "host_unknown",
                                                                     "no_epmd", "timeout"};
  auto const companion = base::default_companion_of(peer);
  if (active() && base::vm_of_companion(peer).empty() && !has_companion(peer) &&
      etf::is_node_text(companion)) {
    auto const reached = co_await me.reach(etf::atom(companion));
    if (!reached && std::ranges::find(of_the_whole_host, reached.error().word) != of_the_whole_host.end())
      co_return reached;
    auto const hello = make(am("hello"));
    if (reached && !companion_of(peer))
      (void)co_await me.call({"remora", companion}, hello, me.node().options().setup_time);
  }
  if (has_companion(peer)) co_return result();
  co_return co_await me.reach(etf::atom(peer));
}

node::task<node::call_result> gateway::rpc(node::self me, etf::atom peer, std::string module,
                                           std::string function, etf::term arguments,
                                           base::duration timeout) const {
  if (!is_behind_vm(peer.text())) co_return co_await me.rpc(peer, module, function, arguments, timeout);
  auto const call = make(etf::lst(peer, am(module), am(function), *arguments, base::ms_of(timeout)));
  co_return co_await me.rpc(etf::atom(vm()), "erpc", "call", call, timeout);
}

void gateway::observe(std::function<void(change const&)> told) const { all_->changes.add(std::move(told)); }

} // namespace remora::hosts
