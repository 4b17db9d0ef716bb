#include "c_api/lifecycle.hpp"

#include "c_api/call.hpp"
#include "c_api/node_thread.hpp"
#include "cli/run.hpp"
#include "cli/together.hpp"
#include "io/process.hpp"

#include <openssl/ssl.h>

#include <future>

namespace remora::c_api {

namespace {

std::mutex running_lock;
// It is never freed, because it is used after the destructors of static objects.
std::set<remora_node*>* running = nullptr;

void flush_node(remora_node& node, bool is_stopping) {
  on_node(&node, [&](node::self me, node::self) -> node::task<int> {
    node.is_stopping |= is_stopping;
    if (is_stopping) node.sends.forward_and_close();
    if (node.before_flush) node.before_flush();
    co_await node.peers.flush_all(me);
    co_return 0;
  });
}

// The nodes keep running, because other threads and later exit handlers may still use them. As a destructor it runs
// once more, after all exit handlers.
[[gnu::destructor]] void flush_at_exit() {
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  std::lock_guard const hold(running_lock);
  if (running == nullptr) return;
  for (auto* const node : *running) flush_node(*node, false);
}

void install_exit_handlers() {
  // The flush needs OpenSSL. If the program has initialised it already, its exit handler runs after ours.
  OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT, nullptr);
  auto const unlock = [] { running_lock.unlock(); };
  if (std::atexit(flush_at_exit) != 0 || pthread_atfork([] { running_lock.lock(); }, unlock, unlock) != 0)
    fail("out of memory");
  running = new std::set<remora_node*>;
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

} // namespace

cli::settings read_settings(char const* name, char const* const* options) {
  std::vector<char const*> arguments{"remora_start", "--name", given(name)};
  for (; options != nullptr && *options != nullptr; ++options) arguments.push_back(*options);
  return cli::parse_run_options(arguments);
}

node_ptr make_node(cli::settings const& s) {
  static std::once_flag installed;
  std::call_once(installed, install_exit_handlers);
  auto const log = logger_of(s);
  auto made = cli::to_runtime_options(s);
  if (!made) fail(made.error());
  for (auto const& [option, text] : s.warnings) log({io::level::warning, "setting", text, {}});
  for (auto const& text : cli::find_futile(s, *made)) log({io::level::warning, "setting", text, {}});
  made->handle_signals = false;
  made->limits.connection.suits_any_tick_time = true;
  node_ptr node(new remora_node(std::move(*made)), remora_free);
  node->service.on_event(log);
  node->service.warn_of_slow_handlers({});
  return node;
}

void start_node(remora_node& node) {
  std::promise<void> started;
  auto ready = started.get_future();
  auto const before = io::block_signals(); // The thread inherits this, so signals stay the program's.
  int const created = guarded([&] {
    node.thread = std::thread(node_thread::run, std::ref(node), std::move(started));
    return 0;
  });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  if (created != 0) fail(remora_error());
  ready.get();
  std::lock_guard const hold(running_lock);
  running->insert(&node);
}

} // namespace remora::c_api

using namespace remora::c_api;

remora_node* remora_start(char const* name, char const* cookie, char const* const* options) {
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  remora_node* started = nullptr;
  guarded([&] {
    auto settings = read_settings(name, options);
    if (cookie != nullptr) settings.node.cookie = cookie;
    auto node = make_node(settings);
    start_node(*node);
    started = node.release();
    return 0;
  });
  return started;
}

void remora_stop(remora_node* node) {
  if (node == nullptr || node->is_inherited()) return;
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  std::call_once(node->stopped, [node] {
    if (!node->thread.joinable()) return;
    if (!node->messages.is_closed()) flush_node(*node, true);
    node->service.stop();
    node->thread.join();
    std::lock_guard const hold(running_lock);
    running->erase(node);
  });
}

void remora_free(remora_node* node) {
  if (node == nullptr || node->is_inherited()) return;
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  remora_stop(node);
  delete node;
}
