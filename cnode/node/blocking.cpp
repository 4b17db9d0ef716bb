// Work that blocks: a process hands it to other threads, and is warned about if it blocks the node's own.
#include "node/core.hpp"

#include <fmt/format.h>

namespace remora::node {

namespace {

// The process waits until something schedules it.
struct suspension {
  process& p;
  bool await_ready() const { return false; }
  void await_suspend(std::coroutine_handle<> caller) {
    p.waiting = {.for_what = waiting::what::time, .peer = {}, .resume = caller};
  }
  void await_resume() const {}
};

} // namespace

task<> self::run_blocking(std::function<void()> work) {
  node_->require_own_thread();
  if (!node_->pool_) co_return work();
  bool has_run = false;
  std::exception_ptr error;
  auto const job = [&] {
    has_run = true;
    try {
      work();
    } catch (...) {
      error = std::current_exception();
    }
  };
  if (!process_->is_abandoned) {
    process_->is_blocked = true; // A very short job is done before the pool returns.
    if (!node_->pool_(process_->id, job)) {
      process_->is_blocked = false;
      throw overloaded();
    }
    suspension done{*process_};
    co_await done;
  }
  if (!has_run) exit("abandoned");
  if (error) std::rethrow_exception(error);
}

void core::blocking_done(local_id id) {
  if (ended_while_blocked_.erase(id) > 0) return;
  auto& p = *processes_.at(id);
  p.is_blocked = false;
  schedule(p);
}

void core::abandon(process& p) {
  p.is_abandoned = true;
  if (p.is_blocked && cancel_job_ && cancel_job_(p.id)) blocking_done(p.id);
}

task<> core::yield(process& p) {
  schedule(p);
  suspension turn{p};
  co_await turn;
}

void core::require_own_thread() const {
  if (is_foreign_thread_ && is_foreign_thread_()) [[unlikely]]
    throw std::logic_error(
        "node::self and the node may be used only on the node's thread; from another thread, "
        "use runtime::make_sender() or runtime::post()");
}

void core::set_step_hooks(std::function<base::time_point()> clock, std::function<void(connection_id)> write) {
  stopwatch_ = std::move(clock);
  write_now_ = std::move(write);
}

void core::write_now(etf::atom const& peer) {
  if (write_now_ && connected(peer.text())) write_now_(find_peer(peer.text())->connection);
}

void core::warn_if_slow(process const& p, base::time_point began) {
  auto const took = read_stopwatch() - began;
  if (took <= handler_time_max_) return;
  auto who = p.name.empty() ? p.initial_call : std::string(p.name.text());
  if (!p.runs_function.empty()) who = fmt::format("{}:{}", p.runs_module.text(), p.runs_function.text());
  tell(notice{.level = "warning",
              .text = fmt::format("{} blocked the node's thread for {} ms, which delays every caller; move "
                                  "that work to add_blocking or me.blocking",
                                  who, std::chrono::duration_cast<std::chrono::milliseconds>(took).count()),
              .event = "slow_handler",
              .fields = {{"process", who}}});
}

} // namespace remora::node
