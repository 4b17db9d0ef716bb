#include "otp/batched_calls.hpp"

#include "otp/call.hpp"

#include <chrono>
#include <map>
#include <memory>
#include <vector>

namespace remora::otp {

namespace {

constexpr std::size_t batched_calls_max = 4096; // Further calls use erpc, which can pause the connection.
constexpr std::size_t batched_reply_bytes_max = 1024; // A larger reply is not copied through the batcher.
constexpr std::size_t batch_room_min = 16U << 20U;    // The largest batch fits several times.
// Monitoring a caller costs two signals, which a short call saves.
constexpr auto caller_monitor_delay = std::chrono::milliseconds(10);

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
        is_gathering_ = true;
        while (auto const request = batch->next()) start(*request);
        co_await me.node().yield(me.raw());
        answer_batch();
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
    etf::term request; // It holds the bytes of the views.
    etf::view alias, module, function, arguments, caller;
    node::process* worker = nullptr;
    std::uint64_t signals_before = 0;
    std::optional<etf::reference> monitor{};
  };
  using call_table = std::map<etf::reference, call>;

  void start(etf::view given) {
    etf::term request(given); // A part of the batch would keep all of it in memory.
    auto const fields = request->tuple<6>();
    if (!fields) node::raise_error("badarg");
    auto const [alias, module, function, arguments, caller, leader] = *fields;
    auto const key = alias.as_reference();
    auto leader_pid = leader.as_pid();
    if (!key || !leader_pid || caller.node_text() != batcher_.node.text() || !caller.borrow_pid())
      node::raise_error("badarg");
    auto const added =
        calls_.emplace(*key, call{std::move(request), alias, module, function, arguments, caller});
    if (!added.second) node::raise_error("badarg");
    auto const at = added.first;
    auto const execute = [&c = at->second](node::self worker) {
      c.signals_before = worker.node().counts().signals_out;
      static auto const tag = etf::make(etf::am("remora_call"));
      return exit_with_outcome(worker, tag, c.module, c.function, c.request.part(c.arguments));
    };
    auto const pid = calls_.size() <= batched_calls_max
                         ? me_->spawn_for(me_->speaker(), given.bytes().size(), execute)
                         : std::nullopt;
    if (!pid) {
      replies_.push_back(etf::make(etf::tup(alias)));
      calls_.erase(at);
      return;
    }
    auto& worker = *(at->second.worker = me_->node().find_process(*pid));
    worker.leader = std::move(*leader_pid);
    worker.on_exit.emplace_back([server = shared_from_this(), at](node::self ended, etf::term const& reason) {
      server->finish(ended, at, reason);
    });
  }

  void finish(node::self worker, call_table::iterator at, etf::term const& reason) {
    auto const& c = at->second;
    auto reply = etf::make(etf::tup(c.alias, reason));
    // A reply must not overtake what its function has sent.
    bool const may_have_sent = worker.node().counts().signals_out != c.signals_before;
    if (is_gathering_ && !may_have_sent && reply.size() <= batched_reply_bytes_max)
      replies_.push_back(std::move(reply));
    else if (!worker.raw().is_abandoned && worker.node().connected(at->first.node.text()))
      worker.send(at->first, reply);
    if (c.monitor && aliases_by_monitor_.erase(*c.monitor) > 0 && me_) me_->demonitor(*c.monitor, false);
    calls_.erase(at);
  }

  void answer_batch() {
    is_gathering_ = false;
    me_->send(batcher_, etf::make(replies_), false);
    replies_.clear();
    if (!calls_.empty() && !monitor_at_) monitor_at_ = me_->node().now() + caller_monitor_delay;
  }

  void monitor_callers() {
    monitor_at_.reset();
    if (!me_->node().connected(batcher_.node.text())) return; // A monitor would dial it.
    for (auto& [alias, c] : calls_) {
      if (c.monitor) continue;
      c.monitor = me_->monitor(*c.caller.as_pid());
      aliases_by_monitor_.emplace(*c.monitor, alias);
    }
  }

  void abandon(std::optional<etf::reference> const& alias) {
    if (auto const found = alias ? calls_.find(*alias) : calls_.end(); found != calls_.end())
      me_->node().abandon(*found->second.worker);
  }

  void abandon_all() {
    if (is_gathering_) answer_batch();
    for (auto const& [alias, c] : calls_) me_->node().abandon(*c.worker);
    me_.reset();
  }

  etf::pid batcher_;
  std::optional<node::self> me_; // Calls may outlive the server's process.
  call_table calls_;
  std::map<etf::reference, etf::reference> aliases_by_monitor_;
  std::optional<base::time_point> monitor_at_;
  bool is_gathering_ = false;
  std::vector<etf::term> replies_;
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
