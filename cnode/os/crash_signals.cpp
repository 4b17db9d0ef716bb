#include "os/crash_signals.hpp"

#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdint>
#include <ctime>
#include <sys/mman.h>
#include <unistd.h>

namespace remora::os {

namespace {

struct crash_signal {
  int number;
  std::string_view name;
  struct sigaction before {};
};
std::array<crash_signal, 5> crash_signals{
    {{SIGSEGV, "SIGSEGV"}, {SIGBUS, "SIGBUS"}, {SIGABRT, "SIGABRT"}, {SIGFPE, "SIGFPE"}, {SIGILL, "SIGILL"}}};

enum class report_state : std::uint8_t { unwritten, writing, written };
std::atomic<report_state> crash_report_state = report_state::unwritten;
crash_reporter report_crash = nullptr;
::pid_t reporting_process = 0; // A child of fork() has the handlers too.

// A second thread that crashes must not end the process before the report is out.
void report_once(crash_signal const& which) {
  auto expected = report_state::unwritten;
  if (crash_report_state.compare_exchange_strong(expected, report_state::writing)) {
    report_crash(which.number, which.name);
    crash_report_state = report_state::written;
  }
  constexpr timespec step{.tv_sec = 0, .tv_nsec = 1'000'000};
  while (crash_report_state == report_state::writing) (void)::nanosleep(&step, nullptr);
}

// A fault recurs when the handler returns, so the next handler and a core dump get its true address.
bool recurs(int number, siginfo_t const* info) {
  return number != SIGABRT && info != nullptr && info->si_code > 0 && info->si_code != SI_USER;
}

void on_crash_signal(int number, siginfo_t* info, void*) {
  int const saved = errno;
  for (auto const& one : crash_signals) {
    if (one.number != number) continue;
    if (::getpid() == reporting_process) report_once(one);
    (void)::sigaction(number, &one.before, nullptr);
    if (!recurs(number, info)) (void)::raise(number); // It is blocked until this handler returns.
  }
  errno = saved;
}

} // namespace

void report_crashes(crash_reporter report) {
  if (report_crash != nullptr) return;
  report_crash = report;
  reporting_process = ::getpid();
  struct sigaction action {};
  action.sa_sigaction = on_crash_signal;
  action.sa_flags = SA_SIGINFO | SA_ONSTACK;
  sigfillset(&action.sa_mask);
  for (auto& one : crash_signals) {
    (void)::sigaction(one.number, &action, &one.before);
    // The programs of an Erlang VM inherit that SIGFPE is ignored.
    if (one.before.sa_handler == SIG_IGN) one.before.sa_handler = SIG_DFL;
  }
}

signal_stack::signal_stack() {
  stack_t stack{};
  if (::sigaltstack(nullptr, &stack) != 0 || (stack.ss_flags & SS_DISABLE) == 0) return;
  void* const memory = ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANON, -1, 0);
  if (memory == MAP_FAILED) return; // Only an overflow goes unreported then.
  memory_ = memory;
  stack.ss_sp = memory;
  stack.ss_size = bytes;
  stack.ss_flags = 0;
  (void)::sigaltstack(&stack, nullptr);
}

signal_stack::~signal_stack() {
  if (memory_ == nullptr) return;
  stack_t stack{};
  if (::sigaltstack(nullptr, &stack) == 0 && stack.ss_sp == memory_) {
    stack.ss_flags = SS_DISABLE;
    (void)::sigaltstack(&stack, nullptr);
  }
  (void)::munmap(memory_, bytes);
}

} // namespace remora::os
