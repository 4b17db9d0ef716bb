// The threads for blocking work. Unlike with Asio's pool, a job can be taken out of the queue again.
//
// The threads inherit the signal mask of the node's thread. Blocking signals in them would silence crash handlers,
// and every program that a job starts would inherit the mask.
#pragma once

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

  // `done` runs on the pool after each job. Throws std::system_error if the threads cannot be started.
  job_pool(std::size_t threads, std::size_t queued_max, std::function<void(job_id)> done);
  job_pool(job_pool const&) = delete;
  job_pool& operator=(job_pool const&) = delete;
  ~job_pool() { cancel_all(); } // It then waits for the running jobs.

  bool submit(job_id id, std::function<void()> work); // False: the queue is full.
  // True: the job was queued, and is dropped without `done`. A running job is asked to stop.
  bool cancel(job_id id);
  void cancel_all();
  static std::stop_token current_stop_token();

private:
  struct job {
    job_id id;
    std::function<void()> work;
  };
  void serve(std::stop_token const& shutdown);

  std::size_t queued_max_;
  std::function<void(job_id)> done_;
  std::mutex lock_; // It guards the jobs.
  std::condition_variable_any has_work_;
  std::list<job> queue_;
  std::unordered_map<job_id, std::list<job>::iterator> queued_;
  std::unordered_map<job_id, std::stop_source> running_;
  std::vector<std::jthread> threads_; // They are joined before the rest is destroyed.
};

} // namespace remora::io
