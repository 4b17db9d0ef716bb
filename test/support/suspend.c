// Preloaded into a process, this library stands in for a suspend of the machine. The monotonic clocks lag by the seconds in the
// file that SUSPENDED_FILE names, while CLOCK_BOOTTIME and the wall clock go on. The test stops the process for that long.
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static uint8_t const volatile* seconds_suspended;

__attribute__((constructor)) static void map_file(void) {
  char const* const path = getenv("SUSPENDED_FILE");
  int const file = path != NULL ? open(path, O_RDONLY) : -1;
  if (file < 0) abort();
  seconds_suspended = mmap(NULL, 1, PROT_READ, MAP_SHARED, file, 0);
  close(file);
}

static uint8_t lag(void) { return seconds_suspended != NULL ? *seconds_suspended : 0; }

// The process may be stopped between reading the clock and the lag, and must not see time go back then.
int clock_gettime(clockid_t clock, struct timespec* time) {
  uint8_t before = 0;
  do {
    before = lag();
    if (syscall(SYS_clock_gettime, clock, time) != 0) return -1;
  } while (before != lag());
  if (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE) time->tv_sec -= before;
  return 0;
}
