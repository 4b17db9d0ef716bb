// Where the node meets other threads: the pool for blocking work, and what they post and send.
#include "io/runtime_parts.hpp"

#include <boost/asio/post.hpp>

#include <algorithm>
#include <system_error>

namespace remora {

bool runtime::parts::is_node_thread() const {
  return node_thread == std::this_thread::get_id() || context.get_executor().running_in_this_thread();
}

void runtime::stop() {
  auto& p = *parts_;
  if (p.context.get_executor().running_in_this_thread()) return p.leave();
  io::asio::post(p.context, [&p] { p.leave(); });
}

// Nothing that another thread waits for may outlast the node.
void runtime::parts::release_threads() {
  node_thread = std::thread::id();
  close_posts();
  std::unique_lock hold(posted_lock);
  auto const all = std::exchange(senders, {});
  hold.unlock();
  for (auto const& [owner, queues] : all)
    for (auto const& one : queues)
      if (auto const queue = one.lock()) queue->close();
  if (pool) pool->cancel_all();
}

// ---- Blocking work

std::stop_token job_stop_token() { return io::job_pool::current_stop_token(); }

void runtime::limit_blocking(blocking_limits limits) {
  if (parts_->pool) throw std::logic_error("limit_blocking() must be called before any blocking work");
  parts_->pool_limits = limits;
}

void runtime::warn_of_slow_handlers(base::duration longer_than) { parts_->core.watch_handlers(longer_than); }

// The threads start with the first job, so a node without blocking work has none.
bool runtime::parts::submit_blocking(node::local_id process, std::function<void()> job) {
  if (!pool) {
    if (pool_limits.threads == 0) pool_limits.threads = std::max(4U, std::thread::hardware_concurrency());
    try {
      pool.emplace(pool_limits.threads, pool_limits.queued_max,
                   [this] { io::asio::post(context, [this] { resume_blocked(); }); });
    } catch (std::system_error const&) { // The system has no room for threads now.
      return false;
    }
  }
  io::job_pool::job next{.id = process, .work = std::move(job), .name = {}};
  next.name.assign(*core.find_process(process));
  // Jobs that have come together cost less if they also return together.
  bool const is_first =
      std::exchange(signals_at_last_job, core.counts().signals_in) != core.counts().signals_in;
  auto const outcome = pool->submit(std::move(next), is_first);
  if (outcome == io::job_pool::submitted::finished) core.blocking_done(process);
  return outcome != io::job_pool::submitted::refused;
}

void runtime::parts::resume_blocked() {
  enter([this] {
    for (auto const process : pool->take_finished()) core.blocking_done(process);
  });
}

// ---- Posts

bool runtime::post_process(node::body run) {
  auto& p = *parts_;
  std::lock_guard const hold(p.posted_lock);
  if (p.posts_closed || p.posted.size() >= posted_max) return false;
  p.posted.push_back(std::move(run));
  if (!std::exchange(p.has_posts, true)) io::asio::post(p.context, [&p] { p.run_posted(); });
  return true;
}

void runtime::parts::run_posted() {
  enter([this] {
    std::unique_lock hold(posted_lock);
    if (posted.empty()) return;
    hold.unlock();
    auto starter = thread_agent();
    starter.send(starter.pid(), etf::make(etf::am("posted")));
  });
}

// The process that stands for other threads. It starts their posts, and owns the senders that have no other owner.
node::self runtime::parts::thread_agent() {
  if (core.find_process(thread_agent_id) == nullptr) {
    auto const pid = core.spawn([this](node::self me) { return start_posts(me); }, {}, "post");
    core.set_vital(pid);
    thread_agent_id = node::local_id_of(pid);
  }
  return {core, *core.find_process(thread_agent_id)};
}

// Each post runs before the next is taken, so that backpressure on this process leaves the rest in the queue.
node::task<> runtime::parts::start_posts(node::self me) {
  while (true) {
    co_await me.receive();
    for (auto run = take_post(); run; run = take_post()) {
      core.find_process(me.spawn(std::move(run)))->sends_with = thread_agent_id;
      co_await core.yield(me.raw());
    }
  }
}

node::body runtime::parts::take_post() {
  std::lock_guard const hold(posted_lock);
  has_posts = !posted.empty();
  if (!has_posts) return {};
  auto first = std::move(posted.front());
  posted.pop_front();
  return first;
}

void runtime::parts::close_posts() {
  std::unique_lock hold(posted_lock);
  posts_closed = true;
  auto const dropped = std::exchange(posted, {});
  hold.unlock(); // Their destructors may post.
}

// ---- Senders

sender runtime::make_sender() { return parts_->make_sender(nullptr); }

sender runtime::make_sender(node::self owner) {
  parts_->core.require_own_thread();
  return parts_->make_sender(&owner.raw());
}

sender runtime::parts::make_sender(node::process* owner) {
  auto const spawn = [this](node::body forward) {
    io::asio::post(context, [this, run = std::move(forward)] {
      core.guard_process(core.spawn(run, {}, "sender")); // Before the start, it waits for it.
      enter([] {});
    });
  };
  auto const queue = std::make_shared<io::send_queue>(
      io::send_queue::node_access{
          .is_node_thread = [this] { return is_node_thread(); },
          .spawn = spawn,
          .owner = [this, owner] { return owner != nullptr ? node::self(core, *owner) : thread_agent(); }},
      options.limits.connection.out.bytes_max);
  std::lock_guard const hold(posted_lock);
  if (posts_closed || (owner != nullptr && owner->dying)) {
    queue->close();
    return sender(queue);
  }
  auto& owned = senders[owner];
  if (owner != nullptr && owned.empty())
    // It goes first, because another hook may send the reply to a call.
    owner->on_exit.emplace(owner->on_exit.begin(),
                           [this](node::self ended, etf::term const&) { flush_senders(&ended.raw()); });
  if (owned.size() == owned.capacity()) std::erase_if(owned, [](auto const& one) { return one.expired(); });
  owned.push_back(queue);
  return sender(queue);
}

void runtime::parts::flush_senders(node::process* owner) {
  std::unique_lock hold(posted_lock);
  auto const owned = senders.extract(owner);
  hold.unlock();
  if (!owned) return;
  for (auto const& one : owned.mapped())
    if (auto const queue = one.lock()) queue->flush_and_close();
}

} // namespace remora
