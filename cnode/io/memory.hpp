// Returns freed memory to the operating system after a burst of traffic. glibc's malloc returns only what lies above the
// highest block in use, so one small block that outlives a burst can pin hundreds of megabytes.
#pragma once

#include "io/asio.hpp"
#include "node/core.hpp"

namespace remora::io {

// Runs until the io_context stops. Meanwhile large blocks are kept for reuse, for two seconds at most.
asio::awaitable<void> trim_memory_after_bursts(node::counters const& counters);

} // namespace remora::io
