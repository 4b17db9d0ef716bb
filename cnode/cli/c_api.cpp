// remora.h. Each call runs as a process on the node's thread while its caller waits, so it may use the caller's
// memory. It is part of the command line because it takes the options of `remora run`.
#include "remora.h"

#include "cli/config_file.hpp"
#include "cli/run.hpp"
#include "cli/together.hpp"
#include "etf/ei.hpp"
#include "etf/lists.hpp"
#include "etf/print.hpp"
#include "io/inbox.hpp"
#include "io/process.hpp"

#include <CLI/CLI.hpp>
#include <fmt/format.h>

#include <future>
#include <thread>

using namespace remora;

struct remora_node {
  explicit remora_node(runtime_options options) : service(std::move(options)) {}

  io::inbox messages;
  runtime service;
  etf::pid process;
  erlang_pid process_for_ei{};
  std::once_flag stopped;
  std::thread thread;
};

namespace {

thread_local std::string last_error;

struct timed_out : std::runtime_error {
  timed_out() : std::runtime_error("timeout") {}
};

[[noreturn]] void fail(std::string const& why) { throw std::runtime_error(why); }

// No exception may reach C.
template <class Call>
int guarded(Call call) noexcept {
  try {
    return call();
  } catch (timed_out const& e) {
    last_error = e.what();
    return ERL_TIMEOUT;
  } catch (std::future_error const&) {
    last_error = "the node has stopped";
  } catch (std::exception const& e) {
    last_error = e.what();
  }
  return ERL_ERROR;
}

template <class T>
T* given(T* pointer) {
  if (pointer == nullptr) fail("an argument is NULL");
  return pointer;
}

// Valid until the calling process waits.
node::self program_of(node::self me, etf::pid const& pid) {
  auto* const program = me.node().find_process(pid);
  if (program == nullptr) fail("the node has stopped");
  return {me.node(), *program};
}

// `call` gets its own process, in which it may wait, and the program's, on whose behalf it acts.
template <class Call>
int on_node(remora_node* node, Call call) {
  return guarded([&] {
    auto promise = std::make_shared<std::promise<int>>();
    auto result = promise->get_future();
    auto run = [node, &call, promise = std::move(promise)](node::self me) -> node::task<> {
      try {
        promise->set_value(co_await call(me, program_of(me, node->process)));
      } catch (...) {
        promise->set_exception(std::current_exception());
      }
    };
    if (!given(node)->service.post(std::move(run))) fail("the node has stopped");
    return result.get();
  });
}

etf::term term_of(char const* bytes, int size) {
  if (size < 0) fail(fmt::format("a term cannot have {} bytes", size));
  return etf::from_ei(given(bytes), static_cast<std::size_t>(size));
}

etf::term name_term(char const* name) { return etf::make(etf::am(given(name))); }

etf::atom node_name(char const* name) {
  if (!etf::is_node_text(given(name)))
    fail(fmt::format("\"{}\" is not a node name, which is NAME@HOST", name));
  return etf::atom::recent(name);
}

node::destination registered(char const* peer, char const* name) {
  etf::require_atom_text(given(name));
  return {name, node_name(peer).text()};
}

etf::pid pid_of(erlang_pid const* p) {
  return {.node = node_name(given(p)->node), .id = p->num, .serial = p->serial, .creation = p->creation};
}

void to_ei_pid(etf::view pid, erlang_pid* out) {
  int index = 0;
  if (ei_decode_pid(etf::to_ei(pid), &index, given(out)) != 0) *out = {};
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

node::task<> connect_or_fail(node::self me, etf::atom peer) {
  auto const reached = co_await me.reach(peer);
  if (reached) co_return;
  auto const& why = reached.error();
  fail(fmt::format("cannot connect to {}: {}", peer.text(), why.text.empty() ? why.word : why.text));
}

node::task<int> send_as(node::self me, etf::pid from, node::destination to, etf::term message) {
  node::require_sendable(message, me.node().options().limits.connection.out.bytes_max);
  co_await connect_or_fail(me, to.where());
  co_await me.writable(to.where());
  if (program_of(me, from).send(to, message, false) == node::send_status::dropped)
    fail(fmt::format("the connection to {} is lost", to.where().text()));
  co_return 0;
}

int take_reply(node::call_result const& result, ei_x_buff* reply) {
  fill(reply, result ? *result : result.error().reason, false);
  if (result) return 0;
  auto const reason = etf::print(result.error().reason);
  if (reason == "timeout" || reason == "{error,{erpc,timeout}}") throw timed_out();
  fail("the call failed: " + reason);
}

node::task<int> call_server(node::self me, node::destination to, etf::term request, ei_x_buff* reply,
                            int timeout) {
  node::require_sendable(request, me.node().options().limits.connection.out.bytes_max);
  co_return take_reply(co_await me.call(std::move(to), std::move(request), call_timeout(timeout)), reply);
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

// While the inbox is full, messages stay in the mailbox, and a full mailbox pauses the senders' connections.
node::task<> forward_messages(node::self me, io::inbox& messages) {
  while (true) {
    while (messages.is_full()) co_await me.sleep(std::chrono::milliseconds(1));
    auto envelope = co_await me.receive();
    messages.push({std::move(envelope), me.raw().name, me.speaker() == me.node().name()});
  }
}

cli::settings read_settings(char const* name, char const* const* options) {
  std::vector<char const*> arguments{"remora_start", "--name", given(name)};
  for (; options != nullptr && *options != nullptr; ++options) arguments.push_back(*options);
  CLI::App app;
  app.set_help_flag();
  cli::settings s;
  std::string config;
  cli::add_run_options(app, s, config);
  app.parse(static_cast<int>(arguments.size()), arguments.data());
  if (config.empty()) return s;
  s = {};
  if (auto const read = cli::read_config(config, s); !read) fail(read.error());
  app.parse(static_cast<int>(arguments.size()), arguments.data()); // The options win over the file.
  return s;
}

// The program's own log is not ours to open, so lines go to standard error as text.
std::function<void(io::event const&)> logger_of(cli::settings const& s) {
  if (s.log_format != "text") fail("the C API logs as text, so it does not take --log-format");
  auto const wanted = s.written.contains("log-level") ? s.log_level : "warning";
  int least = 0;
  while (least <= static_cast<int>(io::level::error) && io::name_of(static_cast<io::level>(least)) != wanted)
    ++least;
  return [least](io::event const& e) {
    if (static_cast<int>(e.level) >= least) (void)std::fprintf(stderr, "remora: %s\n", e.text.c_str());
  };
}

std::unique_ptr<remora_node> make_node(char const* name, char const* cookie, char const* const* options) {
  auto s = read_settings(name, options);
  if (cookie != nullptr) s.node.cookie = cookie;
  auto const log = logger_of(s);
  auto made = cli::to_runtime_options(s);
  if (!made) fail(made.error());
  for (auto const& [option, text] : s.warnings) log({io::level::warning, "setting", text, {}});
  for (auto const& text : cli::find_futile(s, *made)) log({io::level::warning, "setting", text, {}});
  made->handle_signals = false;
  auto node = std::make_unique<remora_node>(std::move(*made));
  node->service.on_event(log);
  node->service.warn_of_slow_handlers({});
  return node;
}

void run_node(remora_node& node, std::promise<void> started) {
  bool is_ready = false;
  node.service.on_ready([&](runtime::ready_info const&) {
    auto& core = node.service.node();
    node.process = core.spawn([&](node::self me) { return forward_messages(me, node.messages); });
    core.find_process(node.process)->wants_envelopes = true;
    core.find_process(node.process)->trap_exit = true;
    core.find_process(node.process)->vital = true; // If it is killed, the node stops.
    to_ei_pid(etf::make(node.process), &node.process_for_ei);
    is_ready = true;
    started.set_value();
  });
  auto const result = node.service.run();
  node.messages.close();
  if (!is_ready) started.set_exception(std::make_exception_ptr(std::runtime_error(result.detail)));
}

} // namespace

remora_node* remora_start(char const* name, char const* cookie, char const* const* options) {
  std::unique_ptr<remora_node> node;
  int const status = guarded([&] {
    node = make_node(name, cookie, options);
    std::promise<void> started;
    auto ready = started.get_future();
    auto const before = io::block_signals(); // The thread inherits this, so signals stay the program's.
    int const created = guarded([&] {
      node->thread = std::thread(run_node, std::ref(*node), std::move(started));
      return 0;
    });
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    if (created == 0) ready.get();
    return created;
  });
  if (status == 0) return node.release();
  if (node && node->thread.joinable()) node->thread.join();
  return nullptr;
}

void remora_stop(remora_node* node) {
  if (node == nullptr) return;
  std::call_once(node->stopped, [node] {
    node->service.stop();
    node->thread.join();
  });
}

void remora_free(remora_node* node) {
  remora_stop(node);
  delete node;
}

char const* remora_error() { return last_error.c_str(); }
erlang_pid const* remora_self(remora_node const* node) {
  return node != nullptr ? &node->process_for_ei : nullptr;
}
int remora_fd(remora_node const* node) {
  return guarded([&] { return given(node)->messages.descriptor(); });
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
    co_await connect_or_fail(me, node_name(peer));
    co_return 0;
  });
}

int remora_receive(remora_node* node, erlang_msg* message, ei_x_buff* x, int timeout) {
  return guarded([&] {
    *given(message) = {};
    given(x);
    auto const next = given(node)->messages.pop(
        timeout < 0 ? std::nullopt : std::optional(std::chrono::milliseconds(timeout)));
    if (!next && node->messages.is_closed()) fail("the node has stopped");
    if (!next) throw timed_out();
    auto [term, sender, sent_to_name] = *next->envelope->tuple<3>();
    message->msgtype = sent_to_name.is_atom("true") ? ERL_REG_SEND : ERL_SEND;
    if (message->msgtype == ERL_REG_SEND) next->own_name.text().copy(message->toname, etf::atom_bytes_max);
    if (auto const exit = term.tuple<3>(); exit && next->is_local && (*exit)[0].is_atom("EXIT")) {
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
  return on_node(node, [&](node::self me, node::self program) {
    return send_as(me, program.pid(), pid_of(to), term_of(term, size));
  });
}

int remora_reg_send(remora_node* node, char const* peer, char const* name, char const* term, int size) {
  return on_node(node, [&](node::self me, node::self program) {
    return send_as(me, program.pid(), registered(peer, name), term_of(term, size));
  });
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
    co_return take_reply(co_await std::move(call), reply);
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
    ei_x_buff x;
    ei_x_new(&x);
    if (ref != nullptr) ei_x_encode_ref(&x, ref);
    program.demonitor(etf::decode<etf::reference>(etf::from_ei(&x)), false);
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
