// The threads for blocking work. Unlike with Asio's pool, a job can be taken out of the queue again.
//
// The threads inherit the signal mask of the node's thread. Blocking signals in them would silence crash handlers,
// and every program that a job starts would inherit the mask.
#pragma once

#include "base/time.hpp"
#include "face/pool_figures.hpp"
#include "io/recorded_thread.hpp"

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <list>
#include <mutex>
#include <stop_token>
#include <thread>
#include <unordered_map>
#include <vector>

namespace remora::io {

class job_pool {
public:
  using job_id = std::uint64_t;
  struct job {
    job_id id;
    std::function<void()> work;
    node::work_name name;
  };

  // `done` runs on the pool when take_finished() has a first job to return. Throws std::system_error if the threads
  // cannot be started.
  job_pool(std::size_t threads, std::size_t queued_max, std::function<void()> done);
  job_pool(job_pool const&) = delete;
  job_pool& operator=(job_pool const&) = delete;
  ~job_pool() { cancel_all(); } // It then waits for the running jobs.

  enum class submitted : std::uint8_t { refused, pending, finished };
  // It is refused if the queue is full. With `may_wait`, an idle pool whose jobs have been very short gets a moment to
  // finish this one, and take_finished() then omits it.
  submitted submit(job next, bool may_wait);
  std::vector<job_id> take_finished();
  // True: the job was queued, and is dropped without finishing. A running job is asked to stop.
  bool cancel(job_id id);
  void cancel_all();
  face::pool_figures figures();
  static std::stop_token current_stop_token();

private:
  struct running_job {
    std::stop_source stop;
    base::time_point began;
    thread_record const* record;
  };
  struct idle_thread {
    std::condition_variable wake;
    bool is_called = false;
  };
  void serve(std::stop_token const& shutdown);
  void run_first(std::unique_lock<std::mutex>& hold, thread_record& record);
  bool await_job(std::unique_lock<std::mutex>& hold);

  std::size_t queued_max_;
  std::function<void()> done_;
  std::mutex lock_;                // It guards the jobs.
  std::vector<idle_thread*> idle_; // The last one gets the next job, because its caches are warm.
  std::condition_variable has_finished_;
  std::list<job> queue_;
  std::unordered_map<job_id, std::list<job>::iterator> queued_;
  std::unordered_map<job_id, running_job> running_;
  std::vector<job_id> finished_;
  bool is_awaited_ = false;
  unsigned short_jobs_needed_ = 0;    // So many must follow each other before submit() waits again.
  std::vector<std::jthread> threads_; // They are joined before the rest is destroyed.
};

} // namespace remora::io
