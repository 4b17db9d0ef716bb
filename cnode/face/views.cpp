#include "face/views.hpp"

#include "face/entities.hpp"
#include "face/fan_out.hpp"
#include "face/readiness.hpp"
#include "face/reading.hpp"
#include "face/record.hpp"
#include "face/report.hpp"
#include "face/services.hpp"
#include "face/verdict.hpp"
#include "face/vm_calls.hpp"

#include <map>
#include <memory>

namespace remora::face {

namespace {

using etf::am;
using etf::lst;
using etf::make;

etf::term no_arguments() { return make(std::vector<int>{}); }

bool is_gone(etf::view reason) { // {error, {erpc, noconnection | timeout}}
  auto const outer = reason.tuple<2>();
  auto const inner = outer ? (*outer)[1].tuple<2>() : std::nullopt;
  return inner && (*inner)[0].is_atom("erpc");
}

etf::term silent_view(std::string const& peer) {
  return record().add("node", peer).add("answered", false).add("sees", std::vector<std::string>{}).take();
}

// What OTP nodes must have alike with all others.
node::task<etf::term> otp_settings(node::self me, hosts::gateway way, etf::atom peer) {
  auto const ticktime =
      co_await way.rpc(me, peer, "net_kernel", "get_net_ticktime", no_arguments(), view_time);
  auto const asked = make(lst(am("kernel"), am("prevent_overlapping_partitions")));
  auto const prevents = co_await way.rpc(me, peer, "application", "get_env", asked, view_time);
  record out;
  if (ticktime && (*ticktime)->integer()) out.add("net_ticktime", *(*ticktime)->integer());
  auto const set = prevents ? (*prevents)->tuple<2>() : std::nullopt;
  out.add("prevent_overlapping_partitions", !set || !(*set)[1].is_atom("false"));
  co_return out.take();
}

node::task<etf::term> otp_view(node::self me, hosts::gateway way, std::string peer, bool settings) {
  etf::atom const node(peer);
  auto const nodes = co_await way.rpc(me, node, "erlang", "nodes", no_arguments(), view_time);
  if (!nodes) co_return silent_view(peer);
  record out;
  out.add("node", peer).add("kind", am("otp")).add("answered", true);
  std::vector<std::string> sees;
  for (auto const one : items_in(*nodes)) sees.push_back(text_in(one));
  out.add("sees", sees);
  if (!settings) co_return out.take();
  auto const release =
      co_await way.rpc(me, node, "erlang", "system_info", make(lst(am("otp_release"))), view_time);
  if (release) out.add("version", "OTP " + text_in(*release));
  auto const time = co_await way.rpc(me, node, "os", "system_time", make(lst(am("millisecond"))), view_time);
  if (time) out.add("time_unix_ms", *time);
  auto const theirs = co_await otp_settings(me, way, node);
  out.add("settings", theirs);
  co_return out.take();
}

node::task<etf::term> view_of(node::self me, hosts::gateway way, std::string peer, bool settings) {
  if (way.is_behind_vm(peer)) co_return co_await otp_view(me, way, std::move(peer), settings);
  auto const said = co_await way.rpc(me, etf::atom(peer), "remora", "view", no_arguments(), view_time);
  if (said)
    co_return text_of(**said, "node") == peer ? *said : silent_view(peer); // it speaks for nobody else
  if (is_gone(said.error().reason)) co_return silent_view(peer);
  co_return co_await otp_view(me, way, std::move(peer), settings);
}

std::vector<std::string> vms_among(subject const& s, std::vector<std::string> nodes) {
  for (auto const& peer : s.node.figures())
    if (s.is_remora(peer)) std::erase(nodes, peer.name);
  return nodes;
}

} // namespace

node::task<etf::term> collect_views(node::self me, subject const& s, bool settings,
                                    base::duration calls_time) {
  auto const way = s.hosts.gateway;
  auto peers = way.cluster_nodes();
  if (peers.size() > asked_max) peers.resize(asked_max);
  peer_question const ask = [=](node::self asker, std::string const& peer) {
    return view_of(asker, way, peer, settings);
  };
  // The VMs call their peers meanwhile, so that a hung node costs only one timeout.
  auto const unanswered = std::make_shared<std::map<std::string, etf::term>>();
  auto const calls_done = make(me.make_ref());
  me.spawn([=, vms = settings ? vms_among(s, peers) : std::vector<std::string>(),
            to = me.pid()](node::self caller) -> node::task<> {
    peer_question const call = [=](node::self asker, std::string const& vm) {
      return unanswered_by(asker, way, etf::atom(vm), peers, calls_time);
    };
    *unanswered = co_await ask_each(caller, vms, call, calls_time);
    caller.send(to, calls_done, false);
  });
  auto seen = co_await ask_each(me, peers, ask);
  for (auto const& peer : peers) seen.emplace(peer, silent_view(peer));
  // Nothing is known of the VMs that were asked through one that does not answer.
  if (auto const own = seen.find(way.vm());
      own != seen.end() ? !is_true(own->second, "answered") : s.hosts.application.hangs())
    std::erase_if(seen, [&](auto const& one) { return way.is_behind_vm(one.first); });
  std::vector<etf::term> out{own_view(s)}; // After the wait, its clock would seem to be ahead.
  auto const calls = co_await me.receive_within(calls_time, [&](etf::view m) { return m == *calls_done; });
  for (auto& [peer, view] : seen)
    if (calls && unanswered->contains(peer) && text_of(view, "kind") == "otp")
      view = record(view).add("unanswered_by", unanswered->at(peer)).take();
  for (auto const& [peer, view] : seen) out.push_back(view);
  co_return make(out);
}

void install(subject const& s) {
  auto& f = s.node.functions();
  auto const shared = std::make_shared<subject>(s);
  f.add("remora", "status", [shared] { return report(*shared); });
  f.add("remora", "view", [shared] { return own_view(*shared); });
  f.add("remora", "why_not_ready",
        [shared](std::uint64_t quorum_of) { return why_not_ready(*shared, quorum_of); });
  f.add("remora", "problems", [shared] { return problems_term(without_warnings(find_problems(*shared))); });
  f.add("remora", "views", 0,
        [shared](node::self me, etf::term) { return collect_views(me, *shared, true); });
  f.add("remora", "confirmed_views", 0,
        [shared](node::self me, etf::term) { return collect_views(me, *shared, true, confirmation_time); });
  install_entities(s);
  install_services(s);
}

} // namespace remora::face
