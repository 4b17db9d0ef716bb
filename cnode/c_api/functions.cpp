// The calls of remora.h.
#include "remora.h"

#include "c_api/call.hpp"
#include "c_api/node_thread.hpp"
#include "etf/ei.hpp"
#include "etf/lists.hpp"
#include "etf/print.hpp"

#include <fmt/format.h>

#include <algorithm>

using namespace remora;
using namespace remora::c_api;

namespace {

etf::term term_of(char const* bytes, int size) {
  if (size < 0) fail(fmt::format("a term cannot have {} bytes", size));
  auto rest = base::as_bytes({given(bytes), static_cast<std::size_t>(size)});
  return etf::take_from_ei(rest);
}

etf::term name_term(char const* name) { return etf::make(etf::am(given(name))); }

etf::atom node_name(char const* name) {
  if (!etf::is_node_text(given(name)))
    fail(fmt::format("\"{}\" is not a node name, which is NAME@HOST", name));
  return etf::atom(name); // An exit handler cannot use recent(), whose table ends with its thread.
}

node::destination registered(char const* peer, char const* name) {
  etf::require_atom_text(given(name));
  return {name, node_name(peer).text()};
}

etf::pid pid_of(erlang_pid const* p) {
  return {.node = node_name(given(p)->node), .id = p->num, .serial = p->serial, .creation = p->creation};
}

etf::reference reference_of(erlang_ref const* ref) {
  if (given(ref)->len < 1 || ref->len > std::ssize(ref->n)) fail("a reference has 1 to 5 words");
  etf::reference out{
      .node = node_name(ref->node), .creation = ref->creation, .count = static_cast<std::uint32_t>(ref->len)};
  std::copy_n(ref->n, out.count, out.words.begin());
  return out;
}

void fill(ei_x_buff* x, etf::view term, bool with_version) {
  given(x)->index = 0;
  if ((with_version && ei_x_encode_version(x) != 0) ||
      ei_x_append_buf(x, etf::to_ei(term), static_cast<int>(term.bytes().size())) != 0)
    fail("out of memory");
}

char const* scope_or_default(char const* scope) { return scope != nullptr ? scope : "pg"; }

base::duration call_timeout(int ms) {
  constexpr auto forever = std::chrono::hours(24 * 365 * 100);
  return ms < 0 ? base::duration(forever) : std::chrono::milliseconds(ms);
}

node::task<> connect_or_fail(node::self me, etf::atom peer, deadline until) {
  auto const why = co_await connect_until(me, peer, until);
  if (why)
    fail(fmt::format("cannot connect to {}: {}", peer.text(), why->text.empty() ? why->word : why->text));
}

node::task<int> send_as_program(node::self me, remora_node* node, queued_sends::item const& next,
                                int timeout) {
  node::require_sendable(next.message, me.node().options().limits.connection.out.bytes_max);
  auto const peer = next.peer();
  auto const until = deadline_after(timeout);
  if (!me.node().connected(peer.text()) && peer != me.node().name() && me.node().is_barred(peer))
    fail(fmt::format("cannot connect to {}: dist_auto_connect forbids it", peer.text()));
  co_await connect_or_fail(me, peer, until);
  while (!me.writable(peer).await_ready()) { // Another thread may have taken the room.
    if (until && (timeout == 0 || me.node().now() >= *until)) throw timed_out();
    co_await me.writable(peer, until);
  }
  if (node->is_stopping) fail_as_stopped();
  bool const is_up = peer == me.node().name() || me.node().connected(peer.text());
  program_of(me, *node); // It fails if the program's process was killed meanwhile.
  if (!is_up || node->sends.send_now(next) == node::send_status::dropped)
    fail(fmt::format("the connection to {} is lost", peer.text()));
  co_return 0;
}

// `address` is called within guarded().
int send_term(remora_node* node, auto const& address, char const* term, int size, int timeout) {
  return guarded([&] {
    require_usable(node);
    pthread_testcancel();
    queued_sends::item next{.to = address(), .message = term_of(term, size)};
    if (node->sends.try_push(next)) return 0;
    return run_on_node(node,
                       [&](node::self me, node::self) { return send_as_program(me, node, next, timeout); });
  });
}

int take_reply(node::call_result const& result, ei_x_buff* reply, bool is_timeout) {
  fill(reply, result ? *result : result.error().reason, false);
  if (result) return 0;
  if (is_timeout) throw timed_out();
  fail("the call failed: " + etf::print(result.error().reason));
}

node::task<int> call_server(node::self me, node::destination to, etf::term request, ei_x_buff* reply,
                            int timeout) {
  node::require_sendable(request, me.node().options().limits.connection.out.bytes_max);
  auto const until = me.node().now() + call_timeout(timeout); // A server may also exit with `timeout`.
  auto const result = co_await me.call(std::move(to), std::move(request), call_timeout(timeout));
  co_return take_reply(result, reply,
                       !result && result.error().reason->is_atom("timeout") && me.node().now() >= until);
}

bool is_erpc_timeout(etf::view reason) {
  return reason == *etf::make(etf::tup(etf::am("error"), etf::tup(etf::am("erpc"), etf::am("timeout"))));
}

hosts::names& global_names(remora_node* node) { return node->service.names(); }

int require_yes(hosts::names::outcome const& outcome, char const* name) {
  using what = hosts::names::outcome::what;
  if (outcome.said == what::timeout) throw timed_out();
  if (outcome.said == what::busy) fail("too many requests for global names are waiting");
  if (outcome.said == what::no)
    fail(outcome.holder ? fmt::format("the global name {} is taken", name)
                        : "this process has a global name already");
  return 0;
}

int require_ok(hosts::groups::outcome outcome, char const* scope) {
  using what = hosts::groups::outcome;
  if (outcome == what::no_scope)
    fail(fmt::format("the pg scope {} does not run; add it with --pg-scope", scope));
  if (outcome == what::not_joined) fail("this process is not in that group");
  if (outcome != what::ok) fail(fmt::format("the pg scope {} is full", scope));
  return 0;
}

} // namespace

erlang_pid const* remora_self(remora_node const* node) {
  return node != nullptr ? &node->process_for_ei : nullptr;
}
int remora_fd(remora_node const* node) {
  return guarded([&] {
    require_usable(node);
    return node->messages.descriptor();
  });
}

int remora_register(remora_node* node, char const* name) {
  return on_node(node, [&](node::self, node::self program) -> node::task<int> {
    if (!program.register_name(given(name)))
      fail(fmt::format("cannot register {}: it is taken or no atom, or this process has a name", name));
    co_return 0;
  });
}

int remora_connect(remora_node* node, char const* peer) {
  return on_node(node, [&](node::self me, node::self) -> node::task<int> {
    co_await connect_or_fail(me, node_name(peer), std::nullopt);
    co_return 0;
  });
}

int remora_receive(remora_node* node, erlang_msg* message, ei_x_buff* x, int timeout) {
  return guarded([&] {
    *given(message) = {};
    given(x);
    require_usable(node);
    auto const next = node->messages.pop(deadline_after(timeout));
    if (!next) fail_as_stopped();
    auto term = *next->message;
    auto sender = *next->sender;
    message->msgtype = next->is_sent_to_name ? ERL_REG_SEND : ERL_SEND;
    if (next->is_sent_to_name) next->own_name.text().copy(message->toname, etf::atom_bytes_max);
    if (auto const exit = next->is_local ? term.tuple<3>() : std::nullopt;
        exit && (*exit)[0].is_atom("EXIT")) {
      message->msgtype = ERL_EXIT;
      sender = (*exit)[1];
      term = (*exit)[2];
    }
    message->to = node->process_for_ei;
    to_ei_pid(sender, &message->from);
    fill(x, term, true);
    return ERL_MSG;
  });
}

int remora_send(remora_node* node, erlang_pid const* to, char const* term, int size) {
  return remora_send_tmo(node, to, term, size, REMORA_FOREVER);
}

int remora_reg_send(remora_node* node, char const* peer, char const* name, char const* term, int size) {
  return remora_reg_send_tmo(node, peer, name, term, size, REMORA_FOREVER);
}

int remora_send_tmo(remora_node* node, erlang_pid const* to, char const* term, int size, int timeout) {
  return send_term(
      node, [&] { return node::destination(pid_of(to)); }, term, size, timeout);
}

int remora_reg_send_tmo(remora_node* node, char const* peer, char const* name, char const* term, int size,
                        int timeout) {
  return send_term(
      node, [&] { return registered(peer, name); }, term, size, timeout);
}

int remora_alias_send(remora_node* node, erlang_ref const* alias, char const* term, int size, int timeout) {
  return send_term(
      node, [&] { return reference_of(alias); }, term, size, timeout);
}

int remora_call(remora_node* node, erlang_pid const* to, char const* request, int size, ei_x_buff* reply,
                int timeout) {
  return on_node(node, [&](node::self me, node::self) {
    return call_server(me, pid_of(to), term_of(request, size), given(reply), timeout);
  });
}

int remora_reg_call(remora_node* node, char const* peer, char const* name, char const* request, int size,
                    ei_x_buff* reply, int timeout) {
  return on_node(node, [&](node::self me, node::self) {
    return call_server(me, registered(peer, name), term_of(request, size), given(reply), timeout);
  });
}

int remora_rpc(remora_node* node, char const* peer, char const* module, char const* function,
               char const* arguments, int size, ei_x_buff* reply, int timeout) {
  return on_node(node, [&](node::self me, node::self) -> node::task<int> {
    auto const list = term_of(arguments, size);
    auto const flat = etf::encode(etf::decode<std::vector<etf::view>>(list));
    node::require_sendable(flat, me.node().options().limits.connection.out.bytes_max);
    given(reply);
    auto call = me.rpc(node_name(peer), given(module), given(function), flat, call_timeout(timeout));
    auto const result = co_await std::move(call);
    co_return take_reply(result, reply, !result && is_erpc_timeout(result.error().reason));
  });
}

int remora_link(remora_node* node, erlang_pid const* other) {
  return on_node(node, [&](node::self, node::self program) -> node::task<int> {
    program.link(pid_of(other));
    co_return 0;
  });
}

int remora_unlink(remora_node* node, erlang_pid const* other) {
  return on_node(node, [&](node::self, node::self program) -> node::task<int> {
    program.unlink(pid_of(other));
    co_return 0;
  });
}

int remora_monitor(remora_node* node, erlang_pid const* other, erlang_ref* ref) {
  return on_node(node, [&](node::self, node::self program) -> node::task<int> {
    given(ref);
    int index = 0;
    co_return ei_decode_ref(etf::to_ei(etf::make(program.monitor(pid_of(other)))), &index, ref);
  });
}

int remora_demonitor(remora_node* node, erlang_ref const* ref) {
  return on_node(node, [&](node::self, node::self program) -> node::task<int> {
    program.demonitor(reference_of(ref), false);
    co_return 0;
  });
}

int remora_monitor_node(remora_node* node, char const* peer, int on) {
  return on_node(node, [&](node::self me, node::self) -> node::task<int> {
    if (peer == nullptr)
      node->peers.monitor_all(on != 0);
    else
      node->peers.monitor(me, node_name(peer), on != 0);
    co_return 0;
  });
}

int remora_global_register(remora_node* node, char const* name) {
  return on_node(node, [&](node::self me, node::self) -> node::task<int> {
    auto request = global_names(node).register_name(me, name_term(name), node->process);
    co_return require_yes(co_await std::move(request), name);
  });
}

int remora_global_unregister(remora_node* node, char const* name) {
  return on_node(node, [&](node::self me, node::self) -> node::task<int> {
    auto request = global_names(node).unregister_name(me, name_term(name));
    co_return require_yes(co_await std::move(request), name);
  });
}

int remora_global_whereis(remora_node* node, char const* name, erlang_pid* pid) {
  return on_node(node, [&](node::self, node::self) -> node::task<int> {
    auto const* const found = global_names(node).whereis(name_term(name));
    if (found == nullptr) fail(fmt::format("no process has the global name {}", name));
    to_ei_pid(etf::make(*found), pid);
    co_return 0;
  });
}

int remora_pg_join(remora_node* node, char const* scope, char const* group) {
  scope = scope_or_default(scope);
  return on_node(node, [&](node::self, node::self) -> node::task<int> {
    co_return require_ok(node->service.groups().join(scope, name_term(group), node->process), scope);
  });
}

int remora_pg_leave(remora_node* node, char const* scope, char const* group) {
  scope = scope_or_default(scope);
  return on_node(node, [&](node::self, node::self) -> node::task<int> {
    co_return require_ok(node->service.groups().leave(scope, name_term(group), node->process), scope);
  });
}

int remora_pg_members(remora_node* node, char const* scope, char const* group, erlang_pid* members,
                      int capacity) {
  scope = scope_or_default(scope);
  return on_node(node, [&](node::self, node::self) -> node::task<int> {
    if (node->service.groups().find(scope) == nullptr) require_ok(hosts::groups::outcome::no_scope, scope);
    int count = 0;
    for (auto const& member : node->service.groups().members(scope, name_term(group))) {
      if (count < capacity) to_ei_pid(etf::make(member), given(members) + count);
      ++count;
    }
    co_return count;
  });
}
