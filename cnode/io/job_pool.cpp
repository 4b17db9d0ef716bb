#include "io/job_pool.hpp"

#include "io/clock.hpp"
#include "os/system.hpp"

#include <algorithm>
#include <utility>

namespace remora::io {

namespace {

thread_local std::stop_token running_job_token;

// A job this short takes less time than its way back through the event loop, and than a second write to its caller.
constexpr auto short_job_time = std::chrono::microseconds(30);
constexpr auto job_wait_max = std::chrono::microseconds(200);
constexpr unsigned short_jobs_after_miss = 8;

} // namespace

job_pool::job_pool(std::size_t threads, std::size_t queued_max, std::function<void()> done)
    : queued_max_(queued_max), done_(std::move(done)) {
  while (threads_.size() < threads)
    threads_.emplace_back([this](std::stop_token const& shutdown) { serve(shutdown); });
}

job_pool::submitted job_pool::submit(job next, bool may_wait) {
  std::unique_lock hold(lock_);
  auto const jobs = queue_.size() + running_.size();
  if (jobs >= threads_.size() && jobs - threads_.size() >= queued_max_) return submitted::refused;
  auto const id = next.id;
  queued_.emplace(id, queue_.insert(queue_.end(), std::move(next)));
  bool const waits = may_wait && jobs == 0 && finished_.empty() && short_jobs_needed_ == 0;
  is_awaited_ = waits;
  auto* const thread = idle_.empty() ? nullptr : idle_.back();
  if (thread != nullptr) {
    idle_.pop_back();
    thread->is_called = true;
  }
  hold.unlock();
  if (thread != nullptr) thread->wake.notify_one();
  return waits && await_job(hold) ? submitted::finished : submitted::pending;
}

bool job_pool::await_job(std::unique_lock<std::mutex>& hold) {
  hold.lock();
  bool const has_finished = has_finished_.wait_for(hold, job_wait_max, [this] { return !finished_.empty(); });
  is_awaited_ = false;
  finished_.clear();
  if (!has_finished) short_jobs_needed_ = short_jobs_after_miss;
  return has_finished;
}

std::vector<job_pool::job_id> job_pool::take_finished() {
  std::lock_guard const hold(lock_);
  return std::exchange(finished_, {});
}

bool job_pool::cancel(job_id id) {
  std::unique_lock hold(lock_);
  if (auto const waiting = queued_.extract(id)) {
    queue_.erase(waiting.mapped());
    return true;
  }
  if (auto const found = running_.find(id); found != running_.end()) {
    auto stop = found->second.stop;
    hold.unlock(); // The job's stop callbacks run here.
    stop.request_stop();
  }
  return false;
}

void job_pool::cancel_all() {
  std::unique_lock hold(lock_);
  queue_.clear();
  queued_.clear();
  auto running = running_;
  hold.unlock();
  for (auto& [id, one] : running) one.stop.request_stop();
}

face::pool_figures job_pool::figures() {
  std::lock_guard const hold(lock_);
  face::pool_figures out{.threads = threads_.size(), .busy = running_.size(), .queued = queue_.size()};
  if (running_.empty()) return out;
  auto const [oldest, youngest] =
      std::ranges::minmax_element(running_, {}, [](auto const& one) { return one.second.began; });
  auto const at = now();
  out.oldest_job = oldest->second.record->read().text();
  out.oldest_job_age = at - oldest->second.began;
  if (out.busy == out.threads) out.full_for = at - youngest->second.began;
  return out;
}

std::stop_token job_pool::current_stop_token() { return running_job_token; }

void job_pool::serve(std::stop_token const& shutdown) {
  os::lower_thread_priority(); // A saturated pool must not delay ticks and other calls.
  recorded_thread const recorded;
  idle_thread me;
  std::stop_callback const wake(shutdown, [&] {
    std::lock_guard const hold(lock_);
    me.wake.notify_one();
  });
  std::unique_lock hold(lock_);
  while (!shutdown.stop_requested()) {
    if (queue_.empty()) {
      me.is_called = false;
      idle_.push_back(&me);
      me.wake.wait(hold, [&] { return me.is_called || shutdown.stop_requested(); });
      continue;
    }
    run_first(hold, recorded.record());
    if (finished_.size() > 1) continue; // The node's thread is on its way.
    bool const is_awaited = is_awaited_;
    hold.unlock(); // The node's thread wakes next, and must not wait for one of lower priority.
    if (is_awaited)
      has_finished_.notify_one();
    else
      done_();
    hold.lock();
  }
}

void job_pool::run_first(std::unique_lock<std::mutex>& hold, thread_record& record) {
  auto const next = std::move(queue_.front());
  queue_.pop_front();
  queued_.erase(next.id);
  auto const began = now();
  running_job_token =
      running_.emplace(next.id, running_job{{}, began, &record}).first->second.stop.get_token();
  record.set(next.name);
  hold.unlock();
  next.work();
  bool const was_short = now() - began <= short_job_time;
  hold.lock();
  record.clear();
  running_.erase(next.id);
  finished_.push_back(next.id);
  if (!was_short)
    short_jobs_needed_ = short_jobs_after_miss;
  else if (short_jobs_needed_ > 0)
    --short_jobs_needed_;
}

} // namespace remora::io
