#include "c_api/peers.hpp"

#include "c_api/error.hpp"
#include "dist/flags.hpp"

#include <fmt/format.h>

#include <map>

namespace remora::c_api {

namespace {

constexpr auto drain_interval = std::chrono::milliseconds(2);
// By then the kernel has every byte, which is all that ei waits for.
constexpr auto confirmation_time = std::chrono::seconds(5);

// The answer shows that the peer has read all that was written before. An ei node would take the signal for an error.
node::task<> ask_sign_of_life(node::self me, std::string peer, base::duration timeout) {
  if (!me.node().shares(peer, dist::flag::dist_monitor_name)) co_return;
  auto const monitor = me.monitor({node::sign_of_life_name, peer});
  co_await me.receive_within(timeout);
  me.demonitor(monitor);
}

// A VM with a longer net_ticktime ticks too rarely for this node, which would take it for lost.
node::task<> probe_silent_peers(node::self me) {
  std::map<node::connection_id, std::uint64_t> received;
  while (true) {
    auto const period = me.node().options().limits.connection.tick_time / 4;
    co_await me.sleep(period);
    auto before = std::exchange(received, {});
    for (auto const& peer : me.node().figures()) {
      received[peer.connection] = peer.traffic.bytes_in;
      if (before[peer.connection] != peer.traffic.bytes_in) continue;
      me.spawn(
          [name = peer.name, period](node::self probe) { return ask_sign_of_life(probe, name, period); });
    }
  }
}

// It waits for the bytes that are there now, because other threads may go on sending.
node::task<> drain(node::self me, etf::atom name) {
  auto& node = me.node();
  auto peer = figures_of(node, name);
  auto const goal =
      peer.traffic.bytes_out + 2 * peer.waiting_bytes; // Fragments share the way with other signals.
  auto progress_at = node.now();
  while (peer.waiting_bytes > 0 && peer.traffic.bytes_out < goal) {
    if (node.now() >= progress_at + node.options().limits.connection.tick_time) {
      node.tell(node::notice{.level = "warning",
                             .text = fmt::format("{} does not read, so {} bytes for it are lost", name.text(),
                                                 peer.waiting_bytes)});
      co_return;
    }
    co_await me.sleep(drain_interval);
    auto const before = std::exchange(peer, figures_of(node, name));
    if (peer.traffic.bytes_out != before.traffic.bytes_out) progress_at = node.now();
  }
}

} // namespace

node::peer_figures figures_of(node::core const& node, etf::atom const& name) {
  for (auto& peer : node.figures())
    if (peer.name == name.text()) return peer;
  return {};
}

node::task<std::optional<node::no_connection>> connect_until(node::self me, etf::atom peer, deadline until) {
  if (peer == me.node().name() || me.node().connected(peer.text())) co_return std::nullopt;
  auto const failure = std::make_shared<std::optional<node::no_connection>>();
  auto const dial = [peer, failure](node::self dialler) -> node::task<> {
    auto const reached = co_await dialler.reach(peer);
    if (!reached) *failure = reached.error();
  };
  me.spawn(dial, {.link = false, .monitor = true});
  auto const ended = co_await me.receive_until(until);
  if (!ended) throw timed_out();
  co_return *failure;
}

void peers::start(node::core& node, etf::pid program) {
  program_ = std::move(program);
  node.guard_process(node.spawn(probe_silent_peers));
  node.observe_peers([this, &node](node::effect const& e) {
    auto const* const down = std::get_if<node::peer_down>(&e);
    if (down == nullptr) return;
    etf::atom const peer(down->node);
    unflushed_.erase(peer);
    if (monitored_.erase(peer) > 0 || (monitors_all_ && !down->command)) report_down(node, peer);
  });
}

void peers::monitor(node::self me, etf::atom const& peer, bool on) {
  if (!on) monitored_.erase(peer);
  if (!on || !monitored_.insert(peer).second) return;
  me.spawn([this, peer](node::self dialler) -> node::task<> {
    bool const is_up = co_await dialler.connect_for_signal(peer);
    if (!is_up && monitored_.erase(peer) > 0) report_down(dialler.node(), peer);
  });
}

void peers::report_down(node::core& node, etf::atom const& peer) const {
  if (auto* const program = node.find_process(program_))
    node::self(node, *program).send(program_, etf::make(etf::tup(etf::am("nodedown"), peer)));
}

node::task<> peers::flush(node::self me, etf::atom peer) {
  if (unflushed_.erase(peer) == 0 && !flushing_.contains(peer)) co_return;
  auto const entry = flushing_.insert(peer);
  co_await drain(me, peer);
  // A socket that closes with unread input is reset, and the kernel then drops what it has not delivered.
  std::string const name(peer.text());
  co_await ask_sign_of_life(me, name, confirmation_time);
  flushing_.erase(entry);
}

node::task<> peers::flush_all(node::self me) {
  auto all = unflushed_;
  all.insert(flushing_.begin(), flushing_.end());
  for (auto const& peer : all)
    me.spawn([this, peer](node::self one) { return flush(one, peer); }, {.link = false, .monitor = true});
  for (auto left = all.size(); left > 0; --left) co_await me.receive();
}

} // namespace remora::c_api
