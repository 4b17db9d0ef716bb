/* timed FILE NAME COMMAND...: runs the command, and appends its CPU seconds, its wall seconds and NAME to FILE.
 *
 * time(1) misses most of a test, because a VM does not wait for the process that starts its ports. Linux's task clock
 * counts all descendants. Where that is not available, the CPU time is 0. */
#include <linux/perf_event.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

int main(int argc, char** argv) {
  if (argc < 4) return 2;
  struct perf_event_attr task_clock = {.type = PERF_TYPE_SOFTWARE,
                                       .size = sizeof task_clock,
                                       .config = PERF_COUNT_SW_TASK_CLOCK,
                                       .inherit = 1};
  int const counter = (int)syscall(SYS_perf_event_open, &task_clock, 0, -1, -1, PERF_FLAG_FD_CLOEXEC);
  const time_t start = time(NULL);
  const pid_t command = fork();
  if (command == 0) execvp(argv[3], argv + 3);
  int status = 0;
  if (command <= 0 || waitpid(command, &status, 0) < 0) {
    perror(argv[3]);
    return 127;
  }

  uint64_t nanoseconds = 0;
  if (read(counter, &nanoseconds, sizeof nanoseconds) < 0) nanoseconds = 0;
  FILE* file = fopen(argv[1], "a");
  if (file) {
    fprintf(file, "%7.1f %5.0f %s\n", (double)nanoseconds / 1e9, difftime(time(NULL), start), argv[2]);
    fclose(file);
  }
  if (WIFEXITED(status)) return WEXITSTATUS(status);
  fprintf(stderr, "%s was killed by signal %d\n", argv[3], WTERMSIG(status));
  return 128 + WTERMSIG(status);
}
