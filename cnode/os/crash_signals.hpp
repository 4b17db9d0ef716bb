// The signals of a crash: SIGSEGV, SIGBUS, SIGABRT, SIGFPE and SIGILL.
#pragma once

#include <cstddef>
#include <string_view>

namespace remora::os {

// `report` runs once, in the handler of the first such signal, so it must be async-signal-safe. The signal then goes to the
// handler that was installed before, or ends the process. Only the first call counts.
using crash_reporter = void (*)(int number, std::string_view name);
void report_crashes(crash_reporter report);

// While it lives, handlers can run on this thread even if its stack has overflowed. A sanitizer's own stack is kept.
class signal_stack {
public:
  signal_stack();
  signal_stack(signal_stack const&) = delete;
  signal_stack& operator=(signal_stack const&) = delete;
  ~signal_stack();

private:
  static constexpr std::size_t bytes = 256U << 10U; // The program's handlers may use it too.
  void* memory_ = nullptr;
};

} // namespace remora::os
