#include "io/process.hpp"

#include "os/facilities.hpp"
#include "os/system.hpp"

#include <fmt/format.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fcntl.h>
#include <sys/resource.h>
#include <thread>
#include <unistd.h>

namespace remora::io {

void keep_memory_private() {
  rlimit const none{.rlim_cur = 0, .rlim_max = 0};
  (void)::setrlimit(RLIMIT_CORE, &none); // lowering is always allowed
  os::deny_debuggers();
}

sigset_t block_signals() {
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  // If one of these is blocked, the kernel ends the process without running its handler.
  for (int const number : {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGSYS, SIGABRT})
    sigdelset(&all, number);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  return before;
}

int duplicate_stdin() { return ::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1); }

void exit_after_stdin_closes(std::chrono::seconds grace, int status) {
  auto const before = block_signals();
  std::thread([input = duplicate_stdin(), grace, status] {
    if (!os::await_hangup(input)) return;
    std::this_thread::sleep_for(grace);
    ::_exit(status);
  }).detach();
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

void exit_after_parent(pid_t parent) {
  static pid_t const awaited = parent;
  (void)std::atexit([] {
    auto const deadline = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    while (::getppid() == awaited && std::chrono::steady_clock::now() < deadline)
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
  });
}

std::string raise_descriptor_limit() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return fmt::format("getrlimit: {}", std::strerror(errno));
  auto const wanted = os::descriptors_max(limit.rlim_max);
  if (limit.rlim_cur >= wanted) return {};
  limit.rlim_cur = wanted;
  if (::setrlimit(RLIMIT_NOFILE, &limit) == 0) return {};
  return fmt::format("the limit of open files cannot be raised to {}: {}", wanted, std::strerror(errno));
}

namespace {

double seconds_of(timeval const& t) {
  return static_cast<double>(t.tv_sec) + static_cast<double>(t.tv_usec) / 1e6;
}

} // namespace

face::process_usage usage_now() {
  face::process_usage out;
  rusage used{};
  if (::getrusage(RUSAGE_SELF, &used) == 0)
    out.cpu_seconds = seconds_of(used.ru_utime) + seconds_of(used.ru_stime);
  auto const memory = os::own_memory();
  out.virtual_bytes = memory.virtual_bytes;
  out.resident_bytes = memory.resident_bytes;
  out.descriptors = os::count_descriptors();
  rlimit files{};
  if (::getrlimit(RLIMIT_NOFILE, &files) == 0) out.descriptors_max = files.rlim_cur;
  return out;
}

} // namespace remora::io
