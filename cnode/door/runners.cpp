#include "door/runners.hpp"

#include "etf/builder.hpp"

#include <algorithm>
#include <utility>
#include <vector>

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {
constexpr std::string_view runner = "remora_runner";
constexpr std::string_view send_now = "remora_send"; // to itself
} // namespace

runners::runners(node::core& node) : host(node, {}, "remora_runners:init/1") {
  // Of one that has a runner, lost() hears. One that was stopped in order may have left calls that run.
  node.observe_peers([this](node::effect const& e) {
    auto const* const down = std::get_if<node::peer_down>(&e);
    auto const gone = down != nullptr ? vms_.find(etf::atom(down->node)) : vms_.end();
    if (gone == vms_.end() || gone->second.is != known::absent) return;
    later([this, node = gone->first] { end_calls(node, make(am("noconnection"))); });
    vms_.erase(gone);
  });
}

bool runners::run(call const& what, done told) {
  if (open_.size() >= calls_max || !node().connected(what.node.text()) || what.node == node().name())
    return false;
  auto const found = vms_.find(what.node);
  if (found == vms_.end() ||
      (found->second.is == known::absent && found->second.since + ask_again <= node().now())) {
    ask(what.node);
    return false;
  }
  auto& to = found->second;
  if (to.is != known::there || !self().writable(what.node).await_ready()) return false;
  if (to.unsent.empty()) self().send_last(make(am(send_now)));
  auto const id = ++last_;
  auto& together = to.unsent[what.leader];
  together.calls.tuple(4).unsigned_integer(id).atom(what.module).atom(what.function).copy(*what.arguments);
  ++together.count;
  auto const began = node().now();
  auto const deadline = began + what.timeout;
  open_.emplace(id,
                open_call{.node = what.node, .began = began, .deadline = deadline, .told = std::move(told)});
  if (deadlines_.emplace(deadline, id).first == deadlines_.begin()) rearm();
  if (together.calls.size() >= bytes_full) send_all(what.node, to);
  return true;
}

void runners::ask(etf::atom const& node) {
  need_process();
  vms_.erase(node);
  vms_[node].since = this->node().now();
  later([this, node] {
    auto const asked = vms_.find(node);
    if (asked == vms_.end()) return;
    asked->second.monitor = self().monitor({runner, node.text()});
    send(node, self().leader(), {});
  });
}

void runners::send(etf::atom const& node, etf::pid const& leader, batch const& together) {
  etf::builder b;
  b.tuple(3).atom("$gen_call").tuple(2).pid(self().pid()).atom("calls");
  b.tuple(3).atom("calls").pid(leader).list(together.count);
  b.raw().append(together.calls.bytes());
  self().send({runner, node.text()}, b.nil().take(), false);
}

void runners::send_all(etf::atom const& node, vm& to) {
  for (auto const& [leader, together] : std::exchange(to.unsent, {})) send(node, leader, together);
}

void runners::hear(etf::term const& message) {
  if (message->is_atom(send_now) && self().speaker() == node().name()) {
    for (auto& [node, to] : vms_) send_all(node, to);
    return;
  }
  if (auto const pair = message->tuple<2>(); pair && (*pair)[0].is_atom("calls")) return answered((*pair)[1]);
  if (auto const down = message->tuple<5>(); down && (*down)[0].is_atom("DOWN"))
    return lost((*down)[1], (*down)[4]);
}

// Who answers is the node at the other end of the connection: it ends its own calls only.
void runners::answered(etf::view calls) {
  auto const who = vms_.find(self().speaker());
  auto list = calls.list();
  if (who == vms_.end() || !list) return;
  if (who->second.is == known::asked) who->second.is = known::there;
  auto const speaker = who->first;
  while (auto const one = list->next()) {
    auto const pair = one->tuple<2>();
    auto const id = pair ? (*pair)[0].unsigned_integer() : std::nullopt;
    if (auto const call = id ? open_.find(*id) : open_.end();
        call != open_.end() && call->second.node == speaker)
      finish(*id, node::erpc_outcome((*pair)[1], (*pair)[0]));
  }
}

// With the runner, or with its whole node, went what ran there. One that was stopped in order leaves it running, and its
// answers come.
void runners::lost(etf::view reference, etf::view reason) {
  auto const ref = reference.as_reference();
  auto const who =
      std::find_if(vms_.begin(), vms_.end(), [&](auto const& v) { return ref && v.second.monitor == ref; });
  if (who == vms_.end()) return;
  auto const node = who->first;
  vms_.erase(who);
  if (!reason.is_atom("noconnection")) {
    auto& without = vms_[node];
    without.is = known::absent;
    without.since = this->node().now();
  }
  if (reason.is_atom("shutdown") || reason.is_atom("normal") || reason.is_atom("noproc")) return;
  end_calls(node, reason);
}

void runners::end_calls(etf::atom const& node, etf::view reason) {
  std::vector<std::uint64_t> gone;
  for (auto const& [id, call] : open_)
    if (call.node == node) gone.push_back(id);
  for (auto const id : gone) finish(id, node::erpc_outcome(reason, {}));
}

void runners::finish(std::uint64_t id, node::call_result const& how) {
  auto const call = open_.find(id);
  auto const told = std::move(call->second.told);
  node().count_call(node().now() - call->second.began);
  deadlines_.erase({call->second.deadline, id});
  open_.erase(call);
  told(how);
}

std::optional<base::time_point> runners::next_deadline() const {
  return deadlines_.empty() ? std::nullopt : std::optional(deadlines_.begin()->first);
}

void runners::tick() {
  auto const late = node::call_failure::because(make(tup(am("error"), tup(am("erpc"), am("timeout")))));
  while (!deadlines_.empty() && deadlines_.begin()->first <= node().now())
    finish(deadlines_.begin()->second, late);
}

} // namespace remora::door
