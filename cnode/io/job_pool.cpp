#include "io/job_pool.hpp"

#include "os/system.hpp"

namespace remora::io {

namespace {

thread_local std::stop_token running_job_token;

} // namespace

job_pool::job_pool(std::size_t threads, std::size_t queued_max, std::function<void(job_id)> done)
    : queued_max_(queued_max), done_(std::move(done)) {
  while (threads_.size() < threads)
    threads_.emplace_back([this](std::stop_token const& shutdown) { serve(shutdown); });
}

bool job_pool::submit(job_id id, std::function<void()> work) {
  std::unique_lock hold(lock_);
  auto const jobs = queue_.size() + running_.size();
  if (jobs >= threads_.size() && jobs - threads_.size() >= queued_max_) return false;
  queued_.emplace(id, queue_.insert(queue_.end(), {id, std::move(work)}));
  hold.unlock();
  has_work_.notify_one();
  return true;
}

bool job_pool::cancel(job_id id) {
  std::unique_lock hold(lock_);
  if (auto const waiting = queued_.extract(id)) {
    queue_.erase(waiting.mapped());
    return true;
  }
  if (auto const found = running_.find(id); found != running_.end()) {
    auto stop = found->second;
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
  for (auto& [id, stop] : running) stop.request_stop();
}

std::stop_token job_pool::current_stop_token() { return running_job_token; }

void job_pool::serve(std::stop_token const& shutdown) {
  os::lower_thread_priority(); // A saturated pool must not delay ticks and other calls.
  std::unique_lock hold(lock_);
  while (has_work_.wait(hold, shutdown, [this] { return !queue_.empty(); })) {
    auto const next = std::move(queue_.front());
    queue_.pop_front();
    queued_.erase(next.id);
    running_job_token = running_[next.id].get_token();
    hold.unlock();
    next.work();
    hold.lock();
    running_.erase(next.id);
    hold.unlock(); // The node's thread wakes next, and must not wait for one of lower priority.
    done_(next.id);
    hold.lock();
  }
}

} // namespace remora::io
