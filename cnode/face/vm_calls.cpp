#include "face/vm_calls.hpp"

#include "face/fan_out.hpp"
#include "face/reading.hpp"
#include "face/record.hpp"
#include "face/views.hpp"

#include <memory>
#include <vector>

namespace remora::face {

namespace {

// It leaves a VM's report the time to arrive.
constexpr auto peer_answer_time = std::chrono::milliseconds(view_time) * 3 / 4;

// Each call has a process of its own on the VM, because a full connection suspends its caller.
node::task<etf::term> unanswered_by(node::self me, hosts::gateway way, etf::atom vm,
                                    std::vector<std::string> peers) {
  peer_question const call = [=](node::self caller, std::string const& peer) -> node::task<etf::term> {
    auto const request = etf::make(etf::lst(etf::tup(etf::am("net_kernel"), etf::am(peer)),
                                            etf::tup(etf::am("is_auth"), vm), base::ms_of(view_time)));
    (void)co_await way.rpc(caller, vm, "gen_server", "call", request, view_time);
    co_return etf::make(true);
  };
  auto const answers = co_await ask_each(me, peers, call, peer_answer_time);
  std::erase_if(peers, [&](std::string const& peer) { return answers.contains(peer); });
  // The VM itself may have begun to hang. It then has no report, and no peer is blamed.
  auto const none = etf::make(std::vector<int>{});
  if (!peers.empty()) (void)co_await way.rpc(me, vm, "erlang", "node", none, view_time);
  co_return etf::make(peers);
}

} // namespace

node::task<> add_unanswered_calls(node::self me, hosts::gateway way,
                                  std::map<std::string, etf::term>& views) {
  std::vector<std::string> vms;
  auto const peers = std::make_shared<std::map<std::string, std::vector<std::string>>>();
  for (auto const& [node, view] : views) {
    if (text_of(view, "kind") != "otp") continue;
    vms.push_back(node);
    auto& of_vm = (*peers)[node] = texts_of(view, "sees");
    std::erase_if(of_vm, [&](std::string const& peer) { return !views.contains(peer); });
  }
  peer_question const ask = [=](node::self asker, std::string const& vm) {
    return unanswered_by(asker, way, etf::atom(vm), peers->at(vm));
  };
  auto const reports = co_await ask_each(me, vms, ask);
  for (auto const& [vm, silent] : reports)
    views.at(vm) = record(views.at(vm)).add("unanswered_by", silent).take();
}

} // namespace remora::face
