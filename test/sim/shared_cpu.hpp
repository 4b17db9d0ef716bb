// Processes that take turns on two cores, in virtual time.
#pragma once

#include "base/time.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <utility>
#include <vector>

namespace remora::sim {

class shared_cpu {
public:
  static constexpr int cores = 2;
  using action = std::function<void()>;

  explicit shared_cpu(std::size_t processes) : work_(processes) {}

  base::time_point now() const { return now_; }
  std::uint64_t steps() const { return steps_; }
  void at(base::time_point when, action what) { timers_.emplace(std::max(when, now_), std::move(what)); }

  // The action happens when the process has done its earlier work and has spent the cost.
  void charge(std::size_t process, base::duration cost, action what) {
    if (work_[process].empty()) runnable_.push_back(process);
    work_[process].push_back({cost, std::move(what)});
    dispatch();
  }

  void pass(base::duration time) {
    auto const until = now_ + time;
    for (; !timers_.empty() && timers_.begin()->first <= until; ++steps_) {
      auto const next = timers_.extract(timers_.begin());
      now_ = next.key();
      next.mapped()();
    }
    now_ = until;
  }

private:
  static constexpr base::duration time_slice = std::chrono::milliseconds(3);
  struct job {
    base::duration cost;
    action what;
  };

  void dispatch() {
    for (; idle_cores_ > 0 && !runnable_.empty(); runnable_.pop_front()) {
      --idle_cores_;
      run(runnable_.front(), now_ + time_slice);
    }
  }

  void run(std::size_t process, base::time_point slice_ends) {
    at(now_ + work_[process].front().cost, [this, process, slice_ends] {
      auto& jobs = work_[process];
      jobs.front().what();
      jobs.pop_front();
      if (!jobs.empty() && now_ < slice_ends) return run(process, slice_ends);
      if (!jobs.empty()) runnable_.push_back(process);
      ++idle_cores_;
      dispatch();
    });
  }

  base::time_point now_{};
  std::uint64_t steps_ = 0;
  std::multimap<base::time_point, action> timers_;
  std::vector<std::deque<job>> work_; // Of each process. The job that runs is still in it.
  std::deque<std::size_t> runnable_;
  int idle_cores_ = cores;
};

} // namespace remora::sim
