#include "otp/batched_calls.hpp"

#include "otp/call.hpp"

#include <algorithm>
#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <vector>

namespace remora::otp {

namespace {

constexpr std::size_t batched_calls_max = 4096;    // Further calls use erpc, which can pause the connection.
constexpr std::size_t kept_bytes_max = 64U << 20U; // The same holds for the arguments of unfinished calls.
// No term of this size exceeds the reader's limits, which would drop the message without a reply.
constexpr std::size_t single_call_bytes_max = 1'900'000;
// A larger reply gets a process of its own, and so does each one after a full answer.
constexpr std::size_t batched_reply_bytes_max = 32U << 10U;
constexpr std::size_t answer_bytes_max = 2U << 20U;
constexpr std::size_t batch_room_min = 16U << 20U; // The largest batch fits several times.
// Monitoring a caller costs two signals, which a short call saves.
constexpr auto caller_monitor_delay = std::chrono::milliseconds(10);
// A slow batch returns to the event loop, which has the results of the pool and other peers' requests.
constexpr auto batch_step_max = std::chrono::milliseconds(1);

template <class T>
T required(std::optional<T> part) {
  if (!part) node::raise_error("badarg");
  return std::move(*part);
}

node::task<> end_call(outcome result, node::self worker) {
  worker.end_with(erpc_result(etf::make(etf::am("remora_call")), result));
  co_return;
}

node::task<> make_call(etf::atom module, etf::atom function, etf::term arguments, node::self worker) {
  auto const result = co_await call_function(worker, module, function, arguments);
  co_await end_call(result, worker);
}

class batch_server : public std::enable_shared_from_this<batch_server> {
public:
  explicit batch_server(etf::pid batcher) : batcher_(std::move(batcher)) {}

  node::task<> run(node::self me) {
    me_ = me;
    me.raw().on_exit.emplace_back([this](node::self, etf::term const&) { abandon_all(); });
    auto const batcher_monitor = me.monitor(batcher_);
    while (true) {
      auto const message = co_await me.receive_until(monitor_at_);
      if (monitor_at_ && me.node().now() >= *monitor_at_) monitor_callers();
      if (!message) continue;
      if (auto batch = (*message)->list()) {
        step_began_ = me.node().now();
        while (batch->left() > 0) co_await run_calls(*message, *batch->next());
        answer_batch();
        co_await me.node().yield(me.raw()); // The next batch may be here already.
      } else if (auto const single = (*message)->tuple<4>()) {
        co_await run_single(*message, *single);
        co_await me.node().yield(me.raw());
      } else if (auto const cancel = (*message)->tuple<2>()) {
        abandon((*cancel)[1].as_reference());
      } else if (auto const down = (*message)->tuple<5>()) {
        auto const monitor = (*down)[1].as_reference().value_or(etf::reference());
        if (monitor == batcher_monitor) co_return;
        if (auto const watched = aliases_by_monitor_.extract(monitor)) abandon(watched.mapped());
      }
    }
  }

private:
  struct call {
    etf::pid caller;
    node::process* worker;
    std::size_t bytes;
    std::optional<etf::reference> monitor{};
  };

  struct reply {
    etf::view alias; // It points into the batch.
    etf::term value; // It is empty if a worker replies.
  };

  struct callee {
    etf::atom module;
    etf::atom function;
  };

  callee begin_calls(std::array<etf::view, 4> const& fields) {
    me_->set_leader(required(fields[2].as_pid())); // Workers inherit it.
    return {etf::atom::recent(required(fields[0].atom_text())),
            etf::atom::recent(required(fields[1].atom_text()))};
  }

  // These are calls of one function.
  node::task<> run_calls(etf::term batch, etf::view group) {
    auto const fields = required(group.tuple<4>());
    auto const to = begin_calls(fields);
    for (auto requests = required(fields[3].list()); requests.left() > 0;) {
      if (!replies_.empty()) co_await pause_between_calls();
      auto const request = required(requests.next()->tuple<3>());
      auto const room = answer_bytes_ < answer_bytes_max ? batched_reply_bytes_max : 0;
      auto value = co_await run_call(to, request, batch, room);
      answer_bytes_ += value.size();
      replies_.push_back({request[0], std::move(value)});
    }
  }

  node::task<> run_single(etf::term message, std::array<etf::view, 4> fields) {
    auto const to = begin_calls(fields);
    auto const request = required(fields[3].tuple<3>());
    auto const value = co_await run_call(to, request, message, single_call_bytes_max);
    if (value.empty() || !me_->node().connected(batcher_.node.text())) co_return;
    me_->send(alias_in(request[0]), etf::make(etf::tup(request[0], value)));
    me_->node().write_now(batcher_.node);
  }

  // Returns the reply, which is empty if a worker sends it.
  node::task<etf::term> run_call(callee const& to, std::array<etf::view, 3> const& request,
                                 etf::term const& message, std::size_t result_bytes_max) {
    auto& node = me_->node();
    node.write_soon(me_->raw(), batcher_.node); // Any call may block this thread.
    if (calls_.size() >= batched_calls_max || node.process_count() >= node.options().limits.processes_max)
      co_return etf::make(etf::am("unbatched"));
    auto arguments = message.part(request[2]);
    auto const arity = required(arguments->list()).left();
    if (node.functions().is_immediate(to.module.text(), to.function.text(), arity)) {
      auto const result = co_await call_function(*me_, to.module, to.function, arguments);
      if (result.ended == outcome::how::returned && result.value.size() <= result_bytes_max)
        co_return etf::make(etf::tup(ok_, result.value));
      start(request, std::bind_front(end_call, result));
    } else {
      if (kept_bytes_ > kept_bytes_max) co_return etf::make(etf::am("unbatched"));
      // A small part would keep all of the batch in memory.
      if (arguments.size() < message.size() / 2) arguments = etf::term(request[2]);
      start(request, std::bind_front(make_call, to.module, to.function, arguments));
    }
    co_return etf::term();
  }

  node::task<> pause_between_calls() {
    auto& node = me_->node();
    if (auto const& [alias, value] = replies_.back(); !value.empty())
      node.hold(me_->raw(), alias_in(alias), etf::make(etf::tup(alias, value)));
    co_await node.yield(me_->raw()); // Backpressure and the warning of a slow handler apply to each call.
    if (node.read_stopwatch() - step_began_ <= batch_step_max) co_return;
    co_await me_->sleep(std::chrono::microseconds(1)); // The next step continues.
    step_began_ = node.now();
  }

  // The answer has the last reply, which was never held, and those before it that have not left meanwhile.
  void answer_batch() {
    auto& node = me_->node();
    auto first_unsent = replies_.empty() ? 0 : replies_.size() - 1;
    for (auto withdrawn = node.withdraw_held(me_->raw()); withdrawn > 0;)
      if (!replies_[--first_unsent].value.empty()) --withdrawn;
    // If nobody waits for what is unwritten, the answer may share a write with a worker's reply.
    bool const is_urgent = std::ranges::any_of(replies_, [](reply const& r) { return !r.value.empty(); }) ||
                           node.outbox_bytes() > 0;
    etf::builder answer;
    if (!replies_.empty()) answer.list(replies_.size());
    for (std::size_t i = 0; i < replies_.size(); ++i) {
      if (i < first_unsent || replies_[i].value.empty())
        answer.atom(later_);
      else
        answer.copy(replies_[i].value);
    }
    replies_.clear();
    answer_bytes_ = 0;
    if (node.connected(batcher_.node.text())) me_->send(batcher_, answer.nil().take(), false);
    if (is_urgent) node.write_now(batcher_.node);
  }

  etf::reference alias_in(etf::view term) const {
    auto alias = required(term.as_reference());
    if (alias.node != batcher_.node) node::raise_error("badarg");
    return alias;
  }

  // The worker replies itself, so that the reply follows what it has sent, and a large one delays no other.
  void start(std::array<etf::view, 3> const& request, node::body work) {
    auto const alias = alias_in(request[0]);
    auto const caller = required(request[1].as_pid());
    if (caller.node != batcher_.node || calls_.contains(alias)) node::raise_error("badarg");
    auto const bytes = request[2].bytes().size();
    auto& worker =
        *me_->node().find_process(required(me_->spawn_for(me_->speaker(), bytes, std::move(work))));
    worker.on_exit.emplace_back(std::bind_front(&batch_server::finish, shared_from_this(), alias));
    calls_.emplace(alias, call{caller, &worker, bytes});
    kept_bytes_ += bytes;
    if (!monitor_at_) monitor_at_ = me_->node().now() + caller_monitor_delay;
  }

  void finish(etf::reference const& alias, node::self worker, etf::term const& reason) {
    if (!worker.raw().is_abandoned && !worker.node().exits_unseen(worker.raw()) &&
        worker.node().connected(alias.node.text()))
      worker.send(alias, etf::make(etf::tup(alias, etf::tup(etf::am("exited"), reason))));
    auto const ended = calls_.extract(alias);
    kept_bytes_ -= ended.mapped().bytes;
    auto const& monitor = ended.mapped().monitor;
    if (monitor && aliases_by_monitor_.erase(*monitor) > 0 && me_) me_->demonitor(*monitor, false);
  }

  void monitor_callers() {
    monitor_at_.reset();
    if (!me_->node().connected(batcher_.node.text())) return; // A monitor would dial it.
    for (auto& [alias, c] : calls_) {
      if (c.monitor) continue;
      c.monitor = me_->monitor(c.caller);
      aliases_by_monitor_.emplace(*c.monitor, alias);
    }
  }

  void abandon(std::optional<etf::reference> const& alias) {
    if (auto const found = alias ? calls_.find(*alias) : calls_.end(); found != calls_.end())
      me_->node().abandon(*found->second.worker);
  }

  void abandon_all() {
    for (auto const& [alias, c] : calls_) me_->node().abandon(*c.worker);
    me_.reset();
  }

  etf::pid batcher_;
  std::optional<node::self> me_; // Calls may outlive the server's process.
  std::map<etf::reference, call> calls_;
  std::map<etf::reference, etf::reference> aliases_by_monitor_;
  std::optional<base::time_point> monitor_at_;
  base::time_point step_began_; // A write advances the node's time, so that cannot tell.
  std::vector<reply> replies_;  // There is one for each call of this batch so far.
  std::size_t answer_bytes_ = 0;
  std::size_t kept_bytes_ = 0;
  etf::atom ok_{"ok"};
  etf::atom later_{"later"};
};

etf::term serve_batches(node::self me, etf::pid const& batcher) {
  auto const& limits = me.node().options().limits.connection;
  auto const serve = [server = std::make_shared<batch_server>(batcher)](node::self own) {
    own.raw().initial_call = "remora:call"; // Its workers inherit this.
    return server->run(own);
  };
  auto const pid = std::min(limits.in.message_bytes_max, limits.out.bytes_max) >= batch_room_min
                       ? me.spawn_for(me.raw().works_for, 0, serve)
                       : std::nullopt;
  return pid ? etf::make(*pid) : etf::make(etf::am("unbatched"));
}

} // namespace

void install_batched_calls(node::core& node) {
  node.functions().add("remora", "serve_batches", serve_batches);
  node.functions().add("remora", "single_call_bytes_max", [] { return single_call_bytes_max; });
}

} // namespace remora::otp
