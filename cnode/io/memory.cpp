#include "io/memory.hpp"

#include "base/spare_blocks.hpp"
#include "os/system.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <utility>

namespace remora::io {

namespace {

constexpr auto trim_period = std::chrono::seconds(2);
constexpr std::uint64_t burst_bytes = 1U << 20U;

} // namespace

// Trimming walks the free lists, and the pages fault in again, so it waits until the traffic has dropped to a tenth.
asio::awaitable<void> trim_memory_after_bursts(node::counters const& counters) {
  asio::steady_timer timer(co_await asio::this_coro::executor);
  base::spare_blocks const keeps_blocks;
  std::uint64_t total_before = 0;
  std::uint64_t peak = 0; // The most bytes in one period since the last trim.
  while (true) {
    timer.expires_after(trim_period);
    (void)co_await timer.async_wait(as_result);
    base::spare_blocks::free_all();
    auto const total = counters.bytes_in + counters.bytes_out;
    auto const recent = total - std::exchange(total_before, total);
    peak = std::max(peak, recent);
    if (peak < burst_bytes || recent > peak / 10) continue;
    os::trim_heap();
    peak = 0;
  }
}

} // namespace remora::io
