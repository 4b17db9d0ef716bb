#include "otp/batched_calls.hpp"

#include "otp/call.hpp"

#include <algorithm>
#include <chrono>
#include <functional>
#include <map>
#include <memory>

namespace remora::otp {

namespace {

constexpr std::size_t batched_calls_max = 4096; // Further calls use erpc, which can pause the connection.
constexpr std::size_t call_records_max = 4096;  // Callers may name functions that do not exist.
constexpr std::size_t batched_reply_bytes_max = 1024; // A larger reply is not copied through the batcher.
constexpr std::size_t batch_room_min = 16U << 20U;    // The largest batch fits several times.
// Monitoring a caller costs two signals, which a short call saves.
constexpr auto caller_monitor_delay = std::chrono::milliseconds(10);
// Finished replies are held for this long, and then for one more call that is expected to be shorter.
constexpr auto reply_hold_time = std::chrono::microseconds(500);
// A slow batch returns to the event loop, which has the results of the pool and other peers' requests.
constexpr auto batch_step_max = std::chrono::milliseconds(1);

// Predicts whether a call will be quick, because nothing can be written while it blocks the thread. A function has to
// earn that by quick calls: at first, and again after a slow one, in proportion to the time that it took.
class call_record {
public:
  bool is_quick() const { return owed_ == 0; }
  void add(base::duration took) {
    constexpr auto time_for_each = std::chrono::microseconds(50); // An extra write costs a fraction of it.
    owed_ =
        std::clamp<std::int64_t>(owed_ + (took > reply_hold_time ? took / time_for_each : -1), 0, owed_max);
  }

private:
  static constexpr std::int64_t owed_max = 100'000;
  std::int64_t owed_ = 1'000;
};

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
        while (batch->left() > 0) co_await run_calls(*batch->next());
        answer_batch();
        me.node().write_now(batcher_.node);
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
    std::optional<etf::reference> monitor{};
  };

  struct held_reply {
    etf::view alias;    // It points into the batch.
    std::size_t offset; // In replies_.
  };

  // These are calls of one function.
  node::task<> run_calls(etf::view group) {
    auto const fields = required(group.tuple<4>());
    auto const module = etf::atom::recent(required(fields[0].atom_text()));
    auto const function = etf::atom::recent(required(fields[1].atom_text()));
    me_->set_leader(required(fields[2].as_pid())); // Workers inherit it.
    auto& node = me_->node();
    if (records_.size() >= call_records_max) records_.clear();
    auto& record = records_[{module, function}];
    auto began = node.read_stopwatch();
    for (auto requests = required(fields[3].list()); requests.left() > 0;) {
      if (began - node.now() > batch_step_max) {
        release_replies();
        co_await me_->sleep(began - node.now()); // That time has passed, so the next step continues.
        began = node.read_stopwatch();
      }
      if (!held_.empty() && (!record.is_quick() || began - held_since_ > reply_hold_time)) {
        release_replies();
        began = node.read_stopwatch();
      }
      if (held_.empty()) held_since_ = began;
      auto const request = required(requests.next()->tuple<3>());
      etf::term const arguments(request[2]); // A part of the batch would keep all of it in memory.
      if (calls_.size() >= batched_calls_max || node.process_count() >= node.options().limits.processes_max) {
        next_reply(request[0]).atom("unbatched");
      } else if (node.functions().is_immediate(module.text(), function.text(),
                                               required(arguments->list()).left())) {
        auto const result = co_await call_function(*me_, module, function, arguments);
        if (result.ended == outcome::how::returned && result.value.size() <= batched_reply_bytes_max)
          next_reply(request[0]).tuple(2).atom(ok_).copy(result.value);
        else
          start(request, std::bind_front(end_call, result));
      } else {
        start(request, std::bind_front(make_call, module, function, arguments));
      }
      if (!me_->raw().congests.empty()) release_replies(); // A slow peer is about to pause this process.
      co_await node.yield(me_->raw()); // Backpressure and the warning of a slow handler apply to each call.
      auto const ended = node.read_stopwatch();
      record.add(ended - std::exchange(began, ended));
    }
  }

  etf::builder& next_reply(etf::view alias) {
    held_.push_back({alias, replies_.bytes().size()});
    return replies_;
  }

  // These replies go directly to their callers, because a batcher takes only one answer for each batch.
  void release_replies() {
    auto const held = std::exchange(held_, {});
    auto const replies = std::exchange(replies_, {});
    released_ += held.size();
    if (!me_->node().connected(batcher_.node.text())) return;
    for (std::size_t i = 0; i < held.size(); ++i) {
      auto const end = i + 1 < held.size() ? held[i + 1].offset : replies.bytes().size();
      etf::view const reply(replies.bytes().first(end).subspan(held[i].offset));
      if (!reply.is_atom("later"))
        me_->send(alias_in(held[i].alias), etf::make(etf::tup(held[i].alias, reply)));
    }
    me_->node().write_now(batcher_.node);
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
    auto& worker = *me_->node().find_process(
        required(me_->spawn_for(me_->speaker(), request[2].bytes().size(), std::move(work))));
    worker.on_exit.emplace_back(std::bind_front(&batch_server::finish, shared_from_this(), alias));
    calls_.emplace(alias, call{caller, &worker});
    next_reply(request[0]).atom("later");
    if (!monitor_at_) monitor_at_ = me_->node().now() + caller_monitor_delay;
  }

  void finish(etf::reference const& alias, node::self worker, etf::term const& reason) {
    if (!worker.raw().is_abandoned && worker.node().connected(alias.node.text()))
      worker.send(alias, etf::make(etf::tup(alias, etf::tup(etf::am("exited"), reason))));
    auto const monitor = calls_.extract(alias).mapped().monitor;
    if (monitor && aliases_by_monitor_.erase(*monitor) > 0 && me_) me_->demonitor(*monitor, false);
  }

  void answer_batch() {
    etf::builder all;
    all.list(released_ + held_.size());
    for (; released_ > 0; --released_) all.atom("later");
    all.raw().append(replies_.bytes());
    held_.clear();
    replies_.clear();
    me_->send(batcher_, all.nil().take(), false);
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
    if (!held_.empty()) answer_batch();
    for (auto const& [alias, c] : calls_) me_->node().abandon(*c.worker);
    me_.reset();
  }

  etf::pid batcher_;
  std::optional<node::self> me_; // Calls may outlive the server's process.
  std::map<etf::reference, call> calls_;
  std::map<etf::reference, etf::reference> aliases_by_monitor_;
  std::optional<base::time_point> monitor_at_;
  etf::atom ok_{"ok"};
  etf::builder replies_;
  std::vector<held_reply> held_;
  base::time_point held_since_;
  std::size_t released_ = 0; // Calls of this batch that precede the held ones.
  std::map<std::pair<etf::atom, etf::atom>, call_record> records_;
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
}

} // namespace remora::otp
