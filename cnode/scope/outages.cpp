// What becomes of the entries of an owner that is not heard. A name that is released too early costs its holder's life,
// so names go last:
//
//   after                          members and fenced names go   other names go
//   a lost connection              after `grace`                 after `grace`, once the VM lacks the scope
//   a verdict on the companion     at once                       after `grace`, once the VM lacks the scope
//   a verdict on the VM            at once                       after `grace`
//
// A VM lacks the scope if it says so or is not connected. Its silence counts only through a verdict. After a verdict, the
// names go at once if the companion is not connected either, because OTP frees them with the connection. The names of a
// companion's own processes do not outlast `grace`.
#include "scope/core.hpp"

#include "scope/peer.hpp"

#include <algorithm>
#include <utility>

namespace remora::scope {

namespace {

// A tick that is so late says that we hung, and have not read what came meanwhile: once there is more time.
constexpr auto late = std::chrono::milliseconds(10);
constexpr auto time_to_read = std::chrono::milliseconds(250);

// An owner answers this position with its checksums. Unlike no position, it does not say that names were released.
constexpr std::uint64_t beyond_every_log = std::uint64_t{1} << 58U;

} // namespace

// The connection to a host that lost its power seems to stand for a minute. One that only hung is asked for what it has.
void core::on(peer_dead const& e) {
  auto* const p = find_peer(e.node);
  if (p == nullptr) return;
  drop_all_but(*p, p->connected() ? spared::names : spared::names_of_vm);
  if (!p->until) begin_grace(*p);
  ask_vm_of(*p);
  if (p->takes_part()) ask(*p);
}

// Its companion keeps the entries, for the VM may resume.
void core::on(vm_verdict const& e) {
  if (e.dead)
    dead_vms_.emplace(e.vm, now_);
  else
    dead_vms_.erase(e.vm);
  each_peer([&](peer& p) {
    if (p.vm != e.vm) return;
    if (e.dead) {
      drop_all_but(p, spared::names);
      begin_grace(p);
      ask_vm_of(p);
    }
    if (p.takes_part()) ask(p);
  });
}

// Under `connect_all false` this node may never have met the VM, so that alone does not cut the grace period short.
void core::on(vm_lacks_scope const& e) {
  each_peer([&](peer& p) {
    if (p.vm == e.vm && p.ask_vm_at && (!p.until || !p.connected())) release(p);
  });
}

// The grace period of a dead VM does not depend on its companion's connection.
void core::keep_for_grace(peer& p) {
  if (!p.until || !dead_vms_.contains(p.vm)) begin_grace(p);
  mark_unreachable(p);
}

void core::cancel_grace(peer& p) {
  if (dead_vms_.contains(p.vm)) return;
  p.until.reset();
  p.ask_vm_at.reset();
}

void core::begin_grace(peer& p) {
  p.prolonged = false;
  p.until = now_ + options_.grace;
}

void core::check_grace(peer& p) {
  if (!p.until || now_ < *p.until) return;
  if (now_ > *p.until + late && !std::exchange(p.prolonged, true))
    p.until = now_ + time_to_read;
  else
    end_grace(p);
}

void core::end_grace(peer& p) {
  p.until.reset();
  if (p.vm.empty() || dead_vms_.contains(p.vm)) return release(p);
  drop_all_but(p, spared::names_of_vm);
  ask_vm_of(p);
}

void core::ask_vm_of(peer& p) {
  p.ask_vm_at.reset();
  if (p.vm.empty() || p.entries.count == 0) return;
  // The VM may have started again beside a companion of another name, and would answer for that one.
  auto const is_successor = [&](auto const& other) { return other && other->open && other->vm == p.vm; };
  if (!p.until && std::ranges::any_of(peers_, is_successor)) return release(p);
  p.ask_vm_at = now_ + ask_vm_interval;
  emit(ask_vm{p.vm});
}

// The mark tells the VM that the entries go on a suspicion, so that its broadcasts still reach the members.
void core::drop_all_but(peer& p, spared stays) {
  if (p.sweep && p.sweep->why == reason::gone) stays = std::min(stays, p.sweep->stays);
  auto const incarnation = p.fetching ? 0 : p.incarnation;
  auto const until = p.until;
  mark_unreachable(p);
  drop_all(p, reason::gone);
  p.until = until;
  if (!p.sweep || stays == spared::nothing) return;
  p.sweep->stays = stays;
  p.incarnation = incarnation;
  p.seq = beyond_every_log;
}

// The owner must hear of the release before it answers, so that the names return with new stamps.
void core::release(peer& p) {
  drop_all(p, reason::gone);
  if (p.takes_part()) ask(p);
}

void core::mark_unreachable(peer& p) {
  if (p.entries.count > 0 && !std::exchange(p.marked, true))
    emit(unreachable{.node = p.node, .vm = p.vm, .now = true});
}

// Until then, an objection in the name of its processes counts, also at an owner that never had their entries.
bool core::is_released(etf::atom const& vm) const {
  auto const verdict = dead_vms_.find(vm);
  return verdict != dead_vms_.end() && now_ >= verdict->second + options_.grace;
}

// A claim stays too, because its owner may have confirmed it.
bool core::is_spared(entry const& e, spared stays) {
  if (e.is_member || is_fenced(e.stamp)) return false;
  return stays == spared::names || (stays == spared::names_of_vm && !e.native);
}

} // namespace remora::scope
