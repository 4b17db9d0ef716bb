// Where the node meets other threads: the pool for blocking work, and what they post to it.
#include "io/process.hpp"
#include "io/runtime_parts.hpp"

#include <boost/asio/post.hpp>

#include <algorithm>
#include <sys/resource.h>
#include <unistd.h>

namespace remora {

namespace {

// Below the node's thread, so that a saturated pool does not delay ticks and other calls.
void lower_own_priority() {
  constexpr int by = 10;
  thread_local bool const lowered = [] {
    auto const thread = static_cast<id_t>(::gettid());
    return ::setpriority(PRIO_PROCESS, thread, ::getpriority(PRIO_PROCESS, thread) + by) == 0;
  }();
  (void)lowered; // At the usual priority the work is done all the same.
}

} // namespace

void runtime::limit_blocking(blocking_limits limits) {
  if (parts_->pool) throw std::logic_error("limit_blocking() must be called before any blocking work");
  parts_->pool_limits = limits;
}

void runtime::warn_of_slow_handlers(base::duration longer_than) {
  parts_->core.watch_handlers(longer_than > base::duration::zero() ? io::now : nullptr, longer_than);
}

// The threads start with the first job, so a node without blocking work has none.
bool runtime::parts::submit_blocking(node::local_id process, std::function<void()> job) {
  if (!pool) {
    if (pool_limits.threads == 0) pool_limits.threads = std::max(4U, std::thread::hardware_concurrency());
    auto const before = io::block_signals();
    try {
      pool.emplace(pool_limits.threads);
    } catch (boost::system::system_error const&) { // The system has no room for threads now.
    }
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
  }
  if (!pool ||
      (pool_jobs >= pool_limits.threads && pool_jobs - pool_limits.threads >= pool_limits.queued_max))
    return false;
  ++pool_jobs;
  io::asio::post(*pool, [this, process, job = std::move(job)] {
    lower_own_priority();
    job();
    io::asio::post(context, [this, process] {
      --pool_jobs;
      enter([&] { core.blocking_done(process); });
    });
  });
  return true;
}

bool runtime::post_process(node::body run) {
  auto& p = *parts_;
  std::lock_guard const hold(p.posted_lock);
  if (p.posts_closed || p.posted.size() >= posted_max) return false;
  p.posted.push_back(std::move(run));
  if (p.posted.size() == 1) io::asio::post(p.context, [&p] { p.run_posted(); });
  return true;
}

void runtime::parts::run_posted() {
  enter([this] {
    std::unique_lock hold(posted_lock);
    auto all = std::exchange(posted, {});
    hold.unlock();
    for (auto& run : all) core.spawn(std::move(run), {}, "post");
  });
}

void runtime::parts::close_posts() {
  std::unique_lock hold(posted_lock);
  posts_closed = true;
  auto const dropped = std::exchange(posted, {});
  hold.unlock(); // Their destructors may post.
}

void runtime::stop() {
  auto& p = *parts_;
  if (p.context.get_executor().running_in_this_thread()) return p.leave();
  io::asio::post(p.context, [&p] { p.leave(); });
}

} // namespace remora
