#include "face/vm_calls.hpp"

#include "face/fan_out.hpp"
#include "face/reading.hpp"

#include <algorithm>

namespace remora::face {

node::task<etf::term> unanswered_by(node::self me, hosts::gateway way, etf::atom vm,
                                    std::vector<std::string> nodes, base::duration time) {
  auto const none = etf::make(std::vector<int>{});
  auto const listed = co_await way.rpc(me, vm, "erlang", "nodes", none, 2 * time);
  auto peers = listed ? texts_in(*listed) : std::vector<std::string>();
  std::erase_if(peers,
                [&](std::string const& peer) { return std::ranges::find(nodes, peer) == nodes.end(); });
  // Each call has a process of its own on the VM, because a full connection suspends its caller.
  peer_question const call = [=](node::self caller, std::string const& peer) -> node::task<etf::term> {
    auto const request = etf::make(etf::lst(etf::tup(etf::am("net_kernel"), etf::am(peer)),
                                            etf::tup(etf::am("is_auth"), vm), base::ms_of(time)));
    (void)co_await way.rpc(caller, vm, "gen_server", "call", request, time);
    co_return etf::make(true);
  };
  auto const answers = co_await ask_each(me, peers, call, time - vm_report_time);
  std::erase_if(peers, [&](std::string const& peer) { return answers.contains(peer); });
  // The VM itself may have begun to hang.
  if (!peers.empty()) (void)co_await way.rpc(me, vm, "erlang", "node", none, time);
  co_return etf::make(peers);
}

bool needs_confirmation(etf::view views) {
  auto const all = items_in(views);
  return std::ranges::all_of(all, [](etf::view v) { return is_true(v, "answered"); }) &&
         std::ranges::any_of(all, [](etf::view v) { return !items_of(v, "unanswered_by").empty(); });
}

} // namespace remora::face
