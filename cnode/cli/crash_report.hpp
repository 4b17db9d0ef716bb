// The last line of a service that crashes:
//
//   crashed on signal 11 (SIGSEGV) in render:frame/2; also running: render:preview/1, the server cache
#pragma once

namespace remora::cli {

// It names what the threads of io/recorded_thread.hpp run.
void log_crashes();

} // namespace remora::cli
