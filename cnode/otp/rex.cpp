// rex (lib/kernel/src/rpc.erl): what of rpc still goes through the server. rpc:call, cast and multicall of
// OTP 23 and later are spawn requests (otp/erpc.cpp) and never come here.
#include "node/server.hpp"
#include "otp/call.hpp"
#include "otp/parts.hpp"

#include <functional>
#include <map>

namespace remora::otp {

using etf::am;
using etf::lst;
using etf::make;
using etf::tup;

namespace {

struct request {
  etf::atom module;
  etf::atom function;
  etf::term arguments;
  std::optional<etf::pid> leader; // what the function prints goes there
  bool traps_exits = false;       // of a block_call, which on the BEAM runs in rex itself
};

// {call | block_call | cast, M, F, A, GL}
std::optional<request> as_request(etf::view term, std::initializer_list<std::string_view> kinds) {
  auto const parts = term.tuple<5>();
  if (!parts) return std::nullopt;
  auto const kind = (*parts)[0].atom_text();
  if (!kind || std::find(kinds.begin(), kinds.end(), *kind) == kinds.end()) return std::nullopt;
  if (!(*parts)[1].is_atom() || !(*parts)[2].is_atom()) return std::nullopt;
  return request{etf::atom(*(*parts)[1].atom_text()), etf::atom(*(*parts)[2].atom_text()),
                 etf::term((*parts)[3]), (*parts)[4].as_pid(), *kind == "block_call"};
}

etf::term no_room() { return make(tup(am("badrpc"), tup(am("EXIT"), am("system_limit")))); }

class rex : public node::server {
public:
  answer handle_call(node::self me, node::caller const& from, etf::view term) override {
    auto wanted = as_request(term, {"call", "block_call"});
    if (!wanted) return std::nullopt;
    auto const size = from.from.size() + term.bytes().size(); // both wait for the answer
    auto const child =
        me.spawn_for(from.speaker, size, [from, w = std::move(*wanted)](node::self worker) -> node::task<> {
          if (w.leader) worker.set_leader(*w.leader);
          worker.trap_exit(w.traps_exits);
          worker.reply(from, rpc_result(co_await call_function(worker, w.module, w.function, w.arguments)));
        });
    if (!child) return no_room();
    unanswered_.emplace(me.monitor(*child),
                        [from](node::self rex, etf::term const& a) { rex.reply(from, a); });
    return std::nullopt;
  }

  void handle_cast(node::self me, etf::view term) override {
    auto wanted = as_request(term, {"cast"});
    if (!wanted) return;
    (void)me.spawn_for(me.speaker(), term.bytes().size(),
                       [w = std::move(*wanted)](node::self worker) -> node::task<> {
                         if (w.leader) worker.set_leader(*w.leader);
                         co_await call_function(worker, w.module, w.function, w.arguments);
                       });
  }

  void handle_info(node::self me, etf::view message) override {
    if (auto const down = message.tuple<5>(); down && (*down)[0].is_atom("DOWN")) return on_down(me, *down);
    auto const pair = message.tuple<2>();
    if (!pair) return;
    auto const from = (*pair)[0].as_pid();
    if (!from) return;
    if ((*pair)[1].is_atom("features_request")) {
      me.send(*from, make(tup(am("features_reply"), me.node().name(), lst(am("erpc")))));
      return;
    }
    if (auto const send = (*pair)[1].tuple<3>()) return on_send(me, *from, *send);
    if (auto wanted = as_request((*pair)[1], {"call"})) { // C nodes
      auto const size = message.bytes().size();
      auto const run = [from = *from, w = std::move(*wanted)](node::self worker) -> node::task<> {
        if (w.leader) worker.set_leader(*w.leader);
        auto const o = co_await call_function(worker, w.module, w.function, w.arguments);
        worker.send(from, make(tup(am("rex"), rpc_result(o))));
      };
      auto const answer = [from = *from](node::self rex, etf::term const& a) {
        rex.send(from, make(tup(am("rex"), a)));
      };
      auto const child = me.spawn_for(me.speaker(), size, run);
      if (!child) return answer(me, no_room());
      unanswered_.emplace(me.monitor(*child), answer);
    }
  }

private:
  // {'DOWN', Ref, process, Pid, Reason}. A worker that has answered ends normally; one that a signal ended has not.
  void on_down(node::self me, std::array<etf::view, 5> const& parts) {
    auto const ref = parts[1].as_reference();
    auto const found = ref ? unanswered_.find(*ref) : unanswered_.end();
    if (found == unanswered_.end()) return;
    auto const answer = std::move(found->second);
    unanswered_.erase(found);
    if (!parts[4].is_atom("normal")) answer(me, make(tup(am("badrpc"), tup(am("EXIT"), parts[4]))));
  }

  // {sbcast, Name, Msg} and {send, Name, Msg}
  static void on_send(node::self me, etf::pid const& from, std::array<etf::view, 3> const& parts) {
    auto const name = parts[1].atom_text();
    if (!name) return;
    bool const sbcast = parts[0].is_atom("sbcast");
    if (!sbcast && !parts[0].is_atom("send")) return;
    auto const our_name = me.node().name();
    if (me.node().find_registered(*name) == nullptr) {
      me.send(from, make(tup(am("rex"), our_name, tup(am("nonexisting_name"), parts[1]))));
      return;
    }
    if (sbcast) {
      me.pass_on(*name, etf::term(parts[2]));
      me.send(from, make(tup(am("rex"), our_name, our_name)));
    } else {
      me.pass_on(*name, make(tup(from, parts[2])));
    }
  }

  std::map<etf::reference, std::function<void(node::self, etf::term const&)>>
      unanswered_; // by the worker's monitor
};

} // namespace

void install_rex(node::core& node) {
  auto const pid = node.spawn(node::serve(std::make_shared<rex>()), "rex", "rpc:init/1");
  node.find_process(pid)->answers_calls = true;
}

} // namespace remora::otp
