// Calls on other nodes for the application beside us:
//
//   {rpc, Node, M, F, Args, Timeout, Meta}     as door/rpc_outcome.hpp says; Timeout in ms, or infinity
//   {rpc_cast, Node, M, F, Args, Meta}         ok, once the connection has room; the node is dialled if need be
//
// Node may be this node. Meta is a map; under `correlation` it may have a text of at most 256 bytes, which
// stands in the log line about this call, of a failed one always, else where there is such a text. Terms of
// another kind: {error, badarg}. Meta may also have these keys:
//
//   group_leader => Pid   It gets what the function prints and logs. The default is this node's log.
//   dial => false         Without a connection to Node, the answer is {error, not_sent}, and nothing has run.
//   after_casts => true   The call stays behind earlier casts, instead of passing between their fragments.
//   wait => false         A cast that would wait for room is answered {error, busy}, and does not run.
//
// Calls that come together go together (door/runners.hpp). Any other is a process of ours, so the door never
// waits, and whatever ends it leaves nothing behind. It ends with its caller: one that is gone, or has stopped
// waiting, needs no answer.
//
// A gen_server:call is three signals for an OTP node, each a system call, which together cost as much as all
// the rest of a short call. A frequent caller sends one, and hears of the companion's end all the same:
//
//   Alias = erlang:alias([reply]), erlang:monitor_node(Companion, true),
//   {remora, Companion} ! {'$gen_call', {self(), [alias | Alias]}, {rpc, ..}},
//   receive {[alias | Alias], Answer} -> ..; {nodedown, Companion} -> .. after .. end
//
// A caller that has set no monitor on the door is not watched where the timeout is short: its call ends with
// that.
#include "door/answers.hpp"
#include "door/pacing.hpp"
#include "door/rpc_outcome.hpp"
#include "door/runners.hpp"
#include "door/topics.hpp"

#include "etf/lists.hpp"
#include "etf/print.hpp"

#include <fmt/format.h>

#include <memory>

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {

constexpr std::size_t correlation_bytes_max = 256;
constexpr std::int64_t timeout_max = 0xFFFFFFFF;        // ms, as OTP's timers
constexpr auto unwatched_max = std::chrono::minutes(1); // with its timeout a call ends anyway
constexpr std::size_t arguments_max = 255;              // of any function

struct asked {
  rpc_target target;
  etf::term arguments;
  std::optional<base::duration> timeout;
  std::string correlation;
  etf::pid leader;
  bool may_dial = true;
  bool may_wait = true;
  bool follows_casts = false;
};

// One that is to be answered; as long as it lives it is under way.
struct open_rpc : asked {
  open_rpc(asked what, hosts::open_calls::token t) : asked(std::move(what)), under_way(std::move(t)) {}
  hosts::open_calls::token under_way;
};

// What both requests have; nullopt: a badarg.
std::optional<asked> read(node::self me, std::span<etf::view const> parts, etf::view meta) {
  auto const arguments = etf::proper_length(parts[3]);
  auto const map = meta.map();
  for (auto const part : parts.first(3))
    if (!part.is_atom()) return std::nullopt;
  if (!arguments || *arguments > arguments_max || !map) return std::nullopt;
  asked out{.target = {.node = etf::atom::recent(*parts[0].atom_text()),
                       .module = etf::atom::recent(*parts[1].atom_text()),
                       .function = etf::atom::recent(*parts[2].atom_text()),
                       .arity = *arguments},
            .arguments = me.keep(parts[3]),
            .timeout = {},
            .correlation = {},
            .leader = me.leader()};
  if (auto const correlation = map->find("correlation")) {
    auto text = correlation->text(correlation_bytes_max);
    if (!text) return std::nullopt;
    out.correlation = std::move(*text);
  }
  if (auto const leader = map->find("group_leader")) {
    auto const pid = leader->as_pid();
    if (!pid) return std::nullopt;
    out.leader = *pid;
  }
  if (auto const dial = map->find("dial")) out.may_dial = !dial->is_atom("false");
  if (auto const wait = map->find("wait")) out.may_wait = !wait->is_atom("false");
  if (auto const after = map->find("after_casts")) out.follows_casts = after->is_atom("true");
  return out;
}

bool can_send(node::core const& node, asked const& a) {
  return a.may_dial || a.target.node == node.name() || node.connected(a.target.node.text());
}

void tell(node::core& node, asked const& a, etf::view answer) {
  auto const result = answer.tuple<2>();
  bool const ok = result && (*result)[0].is_atom("ok");
  if (ok && a.correlation.empty()) return;
  auto const reason = ok ? "ok" : etf::print((*result)[1], {.depth = 8, .bytes_max = 400});
  auto const mfa = fmt::format("{}:{}/{}", a.target.module.text(), a.target.function.text(), a.target.arity);
  node.tell(node::notice{.level = "debug",
                         .text = fmt::format("rpc {} on {}: {}", mfa, a.target.node.text(), reason),
                         .event = ok ? "rpc" : "rpc_failed",
                         .fields = {{"peer", std::string(a.target.node.text())},
                                    {"mfa", mfa},
                                    {"reason", reason},
                                    {"correlation", a.correlation}}});
}

etf::term finish(node::core& node, asked const& a, node::call_result const& ended) {
  auto answer = rpc_answer(a.target, ended);
  tell(node, a, answer);
  return answer;
}

// One call, in a process of its own.
node::task<> run(node::self me, ticket to, std::shared_ptr<asked const> a) {
  // To one that is behind nothing more is sent: a connection for which too much waits is given up, with all calls.
  auto const until = a->timeout ? std::optional(me.node().now() + *a->timeout) : std::nullopt;
  bool const is_in_time = co_await await_room(me, a->target.node, until);
  if (!is_in_time) {
    auto const late = node::call_failure::because(make(tup(am("error"), tup(am("erpc"), am("timeout")))));
    co_return to.reply(finish(me.node(), *a, late));
  }
  if (!can_send(me.node(), *a)) co_return to.reply(error("not_sent"));
  me.set_leader(a->leader);
  auto const left = until ? std::optional(*until - me.node().now()) : std::nullopt;
  auto const ended = co_await me.rpc(a->target.node, std::string(a->target.module.text()),
                                     std::string(a->target.function.text()), a->arguments, left);
  reply_when_room(me, to, finish(me.node(), *a, ended), until);
}

answer no_room() { return make(tup(am("error"), tup(am("badrpc"), am("system_limit")))); }

// [Node, M, F, Args, Timeout, Meta]
std::shared_ptr<asked const> read_rpc(hosts::open_calls const& calls, node::self me,
                                      std::span<etf::view const> parts) {
  auto read_parts = read(me, parts.first(4), parts[5]);
  if (!read_parts) return nullptr;
  auto out = std::make_shared<open_rpc>(std::move(*read_parts), calls.begin());
  if (parts[4].is_atom("infinity")) return out;
  auto const ms = parts[4].integer();
  if (!ms || *ms < 0 || *ms > timeout_max) return nullptr;
  out->timeout = std::chrono::milliseconds(*ms);
  return out;
}

answer rpc(runners& together, hosts::open_calls const& calls, node::self me, ticket const& to,
           etf::view request) {
  auto const all = *request.tuple<7>();
  auto const a = read_rpc(calls, me, std::span(all).subspan(1));
  if (!a) return error("badarg");
  bool const ends_soon = a->timeout && *a->timeout <= unwatched_max;
  if (to.gathered() && ends_soon && !a->follows_casts &&
      together.run(
          {a->target.node, a->target.module, a->target.function, a->arguments, a->leader, *a->timeout},
          [to, a, &node = me.node(), door = me.raw().id,
           until = me.node().now() + *a->timeout](node::call_result const& ended) {
            if (auto* const process = node.find_process(door))
              reply_when_room(node::self(node, *process), to, finish(node, *a, ended), until);
          }))
    return std::nullopt;
  auto work = [to, a, door = me.raw().id](node::self worker) {
    if (a->follows_casts) worker.raw().sends_with = door;
    return run(worker, to, a);
  };
  bool const room = spawn_for(me, to, std::move(work), !ends_soon);
  return room ? std::nullopt : no_room();
}

etf::term send_cast(node::self sender, asked const& a) {
  if (!can_send(sender.node(), a)) return error("not_sent");
  auto const list = make(etf::lst(a.target.module, a.target.function, *a.arguments));
  auto const own_leader = std::exchange(sender.raw().leader, a.leader);
  auto const request = sender.spawn_request(a.target.node, "erpc", "execute_cast", list, {});
  sender.raw().spawns.erase(request); // Nobody waits for the reply.
  sender.set_leader(own_leader);
  return ok();
}

answer rpc_cast(node::self me, ticket const& to, etf::view request) {
  auto const all = *request.tuple<6>();
  auto const a = read(me, std::span(all).subspan(1, 4), all[5]);
  if (!a) return error("badarg");
  if (!a->may_wait && !has_room(me, a->target.node)) return error("busy");
  return send_when_room(me, to, a->target.node, [a = *a](node::self sender) { return send_cast(sender, a); });
}

} // namespace

bool spawn_for(node::self me, ticket const& to, node::body work, bool at_any_price) {
  auto& node = me.node();
  if (node.process_count() >= node.options().limits.processes_max) return false;
  auto const worker = me.spawn(std::move(work));
  to.on_abandoned([me, worker]() mutable { me.exit_other(worker, make(am("kill"))); }, at_any_price);
  return true;
}

void install_rpc(node::core& node, router& requests, hosts::drainer const& d) {
  requests.on("rpc", 7,
              [together = std::make_shared<runners>(node), calls = d.calls()](node::self me, ticket const& to,
                                                                              etf::view request) {
                return rpc(*together, *calls, me, to, request);
              });
  requests.on("rpc_cast", 6, rpc_cast);
}

} // namespace remora::door
