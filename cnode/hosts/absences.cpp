#include "hosts/absences.hpp"

#include "etf/builder.hpp"
#include "hosts/host.hpp"
#include "hosts/remora_members.hpp"

#include <fmt/format.h>

#include <set>
#include <utility>
#include <variant>

namespace remora::hosts {

struct absences::shared : host {
  using condition = swim::condition;

  shared(node::core& node, gateway through)
      : host(node, {}, "remora_absences:init/1"), way(std::move(through)) {}

  gateway way;
  swim::absences core{};
  std::string vm{};                  // It stays after the VM has gone.
  std::set<std::string> listeners{}; // These are the connected remora nodes.
  bool has_lifeline = false;
  bool expects_report = false;
  std::function<void(std::string const&)> ask_epmd{};

  std::string own_name() const { return std::string(node().name().text()); }

  void handle(swim::absences::event const& e) {
    for (auto const& effect : core.handle(e, node().now()))
      std::visit([this](auto const& one) { perform(one); }, effect);
  }
  void perform(swim::absence const& change) const {
    bool const is_bad = change.cause == condition::crashed || change.cause == condition::hangs;
    node().tell(node::notice{
        .level = is_bad ? "warning" : "info",
        .text = describe_absence(change),
        .event = "node_condition",
        .fields = {{"peer", change.node}, {"reason", std::string(swim::name_of(change.cause))}}});
  }
  void perform(swim::absences::ask_epmd const& e) const {
    if (ask_epmd) ask_epmd(e.node);
  }

  // A hidden companion may reach a VM both directly and through its own. `global` can hear of a closed
  // connection from a third node first, and then ends ours.
  void lose(std::string const& peer, std::string_view reason) {
    if (!node().connected(peer) && !way.vm_sees(peer))
      handle(swim::absences::lost{peer, reason == "connection_closed" || reason == "global"});
  }
  void on_peer(node::effect const& e) {
    if (auto const* const up = std::get_if<node::peer_up>(&e); up != nullptr && !up->command)
      handle(swim::absences::reached{up->node});
    auto const* const down = std::get_if<node::peer_down>(&e);
    if (down == nullptr) return;
    listeners.erase(down->node);
    lose(down->node, down->reason);
    if (!has_lifeline && down->node == vm && down->reason == "connection_closed")
      perform(swim::absences::ask_epmd{vm});
  }
  void note_end_of_vm() {
    if (expects_report) report_vm(condition::crashed);
  }
  void on_gateway(gateway::change const& c) {
    if (c.kind == gateway::change::what::vm_sees) handle(swim::absences::reached{c.node});
    if (c.kind == gateway::change::what::vm_lost) lose(c.node, c.reason);
  }

  void greet(std::string const& peer) {
    if (!node().connected(peer) || !listeners.insert(peer).second) return;
    tell(peer, own_name(), condition::running);
    if (!vm.empty()) tell(peer, vm, core.last_report(vm));
  }
  void report_vm(condition is) {
    if (vm.empty()) return;
    handle(swim::absences::reported{.node = vm, .is = is, .by = own_name()});
    tell_all(vm, core.last_report(vm));
  }
  void tell_all(std::string const& about, condition is) {
    // A send can end a connection whose outbox is full.
    for (auto const& peer : std::set(listeners)) tell(peer, about, is);
  }
  void tell(std::string const& peer, std::string const& about, condition is) {
    if (!running() || !node().connected(peer)) return;
    auto const report = etf::make(etf::tup(etf::am("condition"), etf::am(about), etf::am(swim::name_of(is))));
    self().cast({"remora", peer}, *report);
  }

private:
  void hear(etf::term const& /*message*/) override {}
  std::optional<base::time_point> next_deadline() const override { return std::nullopt; }
  void tick() override {}
};

absences::absences(node::core& node, application app, gateway const& way)
    : all_(std::make_shared<shared>(node, way)) {
  all_->need_process();
  // The observers must not keep this object alive, because it holds the gateway.
  auto const observer = [weak = std::weak_ptr(all_)](auto hear) {
    return [weak, hear](auto const&... news) {
      if (auto const all = weak.lock()) hear(*all, news...);
    };
  };
  node.observe_peers(observer([](shared& all, node::effect const& e) { all.on_peer(e); }));
  way.observe(observer([](shared& all, gateway::change const& c) { all.on_gateway(c); }));
  observe_remora_members(node, observer([](shared& all, etf::atom const& peer) {
                           all.later([&all, peer] { all.greet(std::string(peer.text())); });
                         }));
  app.observe(observer([](shared& all, application::change what, std::string const& vm) {
    if (what == application::change::gone) return;
    all.vm = vm;
    auto const is = what == application::change::silent ? swim::condition::hangs : swim::condition::running;
    all.later([&all, is] { all.report_vm(is); });
  }));
}

void absences::set_epmd(std::function<void(std::string const&)> ask) const {
  all_->ask_epmd = std::move(ask);
}
void absences::is_not_registered(std::string const& node) const {
  if (node == all_->vm && !all_->node().connected(node)) return all_->note_end_of_vm();
  all_->handle(swim::absences::not_registered{node});
}

void absences::hear(std::string const& speaker, std::string const& node, swim::condition is) const {
  if (all_->node().is_owner(etf::atom(speaker))) {
    if (node == all_->vm) return all_->report_vm(is);
    return all_->handle(swim::absences::reported{.node = node, .is = is, .by = {}});
  }
  if (all_->node().is_member(speaker) && node != all_->vm && node != all_->own_name())
    all_->handle(swim::absences::reported{.node = node, .is = is, .by = speaker});
}

void absences::hear_membership(swim::member_changed const& change, bool are_beats_overdue) const {
  if (change.member.node != all_->vm || !all_->node().connected(all_->vm) || are_beats_overdue) return;
  if (change.what == swim::change::died && !change.by.empty()) all_->report_vm(swim::condition::hangs);
  if (change.what == swim::change::joined && all_->core.last_report(all_->vm) == swim::condition::hangs)
    all_->report_vm(swim::condition::running);
}

void absences::expect_report(bool is_promised) const { all_->expects_report = is_promised; }
void absences::rely_on_lifeline() const { all_->has_lifeline = true; }
void absences::lifeline_ended() const {
  if (all_->has_lifeline) all_->note_end_of_vm();
}
void absences::announce_end(swim::condition is) const { all_->tell_all(all_->own_name(), is); }

std::optional<swim::absence> absences::find(std::string_view node) const { return all_->core.find(node); }
std::vector<swim::absence> absences::all() const { return all_->core.all(); }
std::optional<base::time_point> absences::reached_at(std::string_view node) const {
  return all_->core.reached_at(node);
}
std::optional<base::time_point> absences::lost_at(std::string_view node) const {
  return all_->core.lost_at(node);
}

std::string describe_condition(std::string_view nodes, swim::condition is, std::size_t count) {
  switch (is) {
  case swim::condition::running: return fmt::format("{} resumed", nodes);
  case swim::condition::stopped: return fmt::format("{} stopped in order", nodes);
  case swim::condition::crashed: return fmt::format("{} crashed", nodes);
  case swim::condition::hangs: break;
  }
  return fmt::format("{} {}", nodes, count == 1 ? "hangs" : "hang");
}

std::string describe_absence(swim::absence const& one) {
  return one.follows_vm ? one.node + " ended with its VM" : describe_condition(one.node, one.cause);
}

} // namespace remora::hosts
