// Each job of the pool is reported as finished exactly once, whether or not submit() has waited for it.
#include "io/job_pool.hpp"

#include <doctest/doctest.h>

#include <atomic>
#include <latch>

namespace io_job_pool_test {

using namespace remora;
using submitted = io::job_pool::submitted;

TEST_CASE("job pool: a job finishes in submit or after done, and never both") {
  std::atomic<int> calls_of_done = 0;
  io::job_pool pool(3, 10, [&] { ++calls_of_done; });
  int heard = 0;
  for (io::job_pool::job_id id = 1; id <= 300; ++id) {
    auto const work = [id] {
      if (id % 50 == 0) std::this_thread::sleep_for(std::chrono::milliseconds(1));
    };
    auto const outcome = pool.submit({id, work, {}}, true);
    if (outcome == submitted::pending) ++heard;
    while (calls_of_done < heard) std::this_thread::yield();
    CHECK(pool.take_finished() ==
          std::vector<io::job_pool::job_id>(outcome == submitted::pending ? 1 : 0, id));
  }
  CHECK(calls_of_done == heard);
}

TEST_CASE("job pool: it is full only while every thread has a job") {
  std::latch gate(1);
  io::job_pool pool(2, 1, [] {});
  auto const submit = [&](io::job_pool::job_id id) {
    return pool.submit({id, [&] { gate.wait(); }, {}}, true);
  };
  auto const await_busy = [&](std::size_t threads) {
    while (pool.figures().busy != threads) std::this_thread::yield();
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return pool.figures();
  };
  CHECK(submit(1) == submitted::pending);
  CHECK(await_busy(1).full_for == base::duration::zero());
  CHECK(submit(2) == submitted::pending);
  CHECK(submit(3) == submitted::pending);
  CHECK(submit(4) == submitted::refused);
  auto const full = await_busy(2);
  CHECK(full.queued == 1);
  CHECK(full.full_for > base::duration::zero());
  CHECK(full.oldest_job_age > full.full_for);
  gate.count_down();
}

} // namespace io_job_pool_test
