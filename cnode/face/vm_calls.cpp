#include "face/vm_calls.hpp"

#include "face/fan_out.hpp"
#include "face/reading.hpp"
#include "face/views.hpp"

#include <algorithm>

namespace remora::face {

namespace {

// It leaves a VM's report the time to arrive.
constexpr auto peer_answer_time = std::chrono::milliseconds(view_time) * 3 / 4;

} // namespace

node::task<etf::term> unanswered_by(node::self me, hosts::gateway way, etf::atom vm,
                                    std::vector<std::string> nodes) {
  auto const none = etf::make(std::vector<int>{});
  auto const listed = co_await way.rpc(me, vm, "erlang", "nodes", none, 2 * view_time);
  auto peers = listed ? texts_in(*listed) : std::vector<std::string>();
  std::erase_if(peers,
                [&](std::string const& peer) { return std::ranges::find(nodes, peer) == nodes.end(); });
  // Each call has a process of its own on the VM, because a full connection suspends its caller.
  peer_question const call = [=](node::self caller, std::string const& peer) -> node::task<etf::term> {
    auto const request = etf::make(etf::lst(etf::tup(etf::am("net_kernel"), etf::am(peer)),
                                            etf::tup(etf::am("is_auth"), vm), base::ms_of(view_time)));
    (void)co_await way.rpc(caller, vm, "gen_server", "call", request, view_time);
    co_return etf::make(true);
  };
  auto const answers = co_await ask_each(me, peers, call, peer_answer_time);
  std::erase_if(peers, [&](std::string const& peer) { return answers.contains(peer); });
  // The VM itself may have begun to hang.
  if (!peers.empty()) (void)co_await way.rpc(me, vm, "erlang", "node", none, view_time);
  co_return etf::make(peers);
}

} // namespace remora::face
