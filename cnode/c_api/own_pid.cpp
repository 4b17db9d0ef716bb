#include "c_api/own_pid.hpp"

#include <atomic>
#include <pthread.h>
#include <unistd.h>

namespace remora::c_api {

namespace {

std::atomic<::pid_t> known_pid = 0;
std::atomic<int> forks_in_progress = 0; // In a child, the program's fork handlers may run before ours.

void note_pid() {
  known_pid = ::getpid();
  forks_in_progress = 0;
}

bool follow_forks() {
  note_pid();
  return pthread_atfork([] { ++forks_in_progress; }, [] { --forks_in_progress; }, note_pid) == 0;
}

} // namespace

::pid_t own_pid() {
  static bool const follows_forks = follow_forks();
  return follows_forks && forks_in_progress == 0 ? known_pid.load() : ::getpid();
}

} // namespace remora::c_api
