/* Sends {Sender, Number, Bytes}, prints how many sends have succeeded, and ends without its exit handlers.
 *   ei_crash NAME@127.0.0.1 PEER PROCESS BYTES COUNT LIMIT SENDERS END [waits], with the cookie in REMORA_COOKIE
 * LIMIT is none, timeout or nonblocking. SENDERS is one, threads or child, which repeat a failed send. With gives_up
 * or retries, the sends begin at SIGUSR1, when the peer is stopped. END is a signal, or 0 for _exit.
 * With `waits`, the sends of the other SENDERS begin at SIGUSR1 too. */
#include <ei.h>

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define REQUIRE(claim)                                                                                       \
  if (!(claim)) fprintf(stderr, "line %d: %s (erl_errno %d)\n", __LINE__, #claim, erl_errno), _exit(1)

enum { threads = 3, timeout_ms = 50 };

static ei_cnode node;
static int fd;
static char* partner;
static char* bytes;
static long size, count;
static unsigned timeout;

static int send_one(long sender, long number) {
  ei_x_buff x;
  REQUIRE(ei_x_new_with_version(&x) == 0 && ei_x_encode_tuple_header(&x, 3) == 0);
  REQUIRE(ei_x_encode_long(&x, sender) == 0 && ei_x_encode_long(&x, number) == 0);
  REQUIRE(ei_x_encode_binary(&x, bytes, (int)size) == 0);
  int const result = ei_reg_send_tmo(&node, fd, partner, x.buff, x.index, timeout);
  REQUIRE(result == 0 || (timeout != 0 ? erl_errno == ETIMEDOUT : errno == EAGAIN));
  ei_x_free(&x);
  return result == 0;
}

static int is_writable(int ms) { return poll(&(struct pollfd){fd, POLLOUT, 0}, 1, ms) == 1; }

static void send_from(long sender, long first) {
  for (long number = first; number <= count; ++number)
    while (!send_one(sender, number)) REQUIRE(is_writable(-1));
}

static void* send_all(void* sender) {
  send_from(*(long*)sender, 1);
  return NULL;
}

static long send_from_threads(void) {
  pthread_t all[threads];
  long senders[threads];
  for (int i = 0; i < threads; ++i) {
    senders[i] = i;
    REQUIRE(pthread_create(&all[i], NULL, send_all, &senders[i]) == 0);
  }
  for (int i = 0; i < threads; ++i) REQUIRE(pthread_join(all[i], NULL) == 0);
  return threads * count;
}

static long send_from_child(void) {
  pid_t const child = fork();
  if (child == 0) send_from(0, 1), _exit(0);
  int status = 1;
  REQUIRE(waitpid(child, &status, 0) == child && status == 0);
  return count;
}

static void say(char const* line) { REQUIRE(puts(line) >= 0 && fflush(stdout) == 0); }

static void await(sigset_t const* go) {
  int got = 0;
  say("connected");
  REQUIRE(sigwait(go, &got) == 0);
}

static long send_until_failure(sigset_t const* go) {
  await(go);
  long sent = 0;
  while (send_one(0, sent + 1)) ++sent;
  return sent;
}

static long send_by(char const* senders, sigset_t const* go) {
  if (strcmp(senders, "threads") == 0) return send_from_threads();
  if (strcmp(senders, "child") == 0) return send_from_child();
  if (strcmp(senders, "gives_up") == 0) return send_until_failure(go);
  long sent = 0;
  if (strcmp(senders, "retries") == 0) {
    sent = send_until_failure(go);
    while (is_writable(0)) sent += send_one(0, sent + 1); /* A program that polls must not spin. */
    say("stalled");
    count += sent;
  }
  send_from(0, sent + 1);
  return count;
}

int main(int argc, char** argv) {
  sigset_t go;
  REQUIRE(sigemptyset(&go) == 0 && sigaddset(&go, SIGUSR1) == 0);
  REQUIRE(pthread_sigmask(SIG_BLOCK, &go, NULL) == 0 && setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0}) == 0);
  REQUIRE((argc == 9 || argc == 10) && ei_init() == 0);
  char* const alive = strndup(argv[1], strcspn(argv[1], "@"));
  REQUIRE(ei_connect_xinit(&node, "127.0.0.1", alive, argv[1], NULL, getenv("REMORA_COOKIE"), 1) == 0);
  fd = ei_connect(&node, argv[2]);
  partner = argv[3];
  size = strtol(argv[4], NULL, 10);
  count = strtol(argv[5], NULL, 10);
  bytes = calloc((size_t)size, 1);
  REQUIRE(fd >= 0 && bytes != NULL);
  if (strcmp(argv[6], "timeout") == 0) timeout = timeout_ms;
  if (strcmp(argv[6], "nonblocking") == 0) REQUIRE(fcntl(fd, F_SETFL, O_NONBLOCK) == 0);
  if (argc == 10) await(&go);
  REQUIRE(printf("%ld\n", send_by(argv[7], &go)) > 0 && fflush(stdout) == 0);
  _exit(raise((int)strtol(argv[8], NULL, 10)));
}
