/* Claims about ei's connection functions, for c_node_SUITE. It runs both with ei alone and relinked.
 *   ei_check NAME@127.0.0.1 PEER PROCESS PEER_PORT [CASE], with the cookie in REMORA_COOKIE
 * The cases `frames` and `stall` run only relinked, because ei alone cuts a frame when TCP has no room. */
#include <ei.h>

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define REQUIRE(claim)                                                                                       \
  if (!(claim)) fprintf(stderr, "line %d: %s (erl_errno %d)\n", __LINE__, #claim, erl_errno), _exit(1)

enum { flood = 64, senders = 3, frames_each = 20, frame_bytes = 600000, wait_ms = 60000 };

static ei_cnode node;
static ei_x_buff x;
static erlang_msg message;
static char* partner;
static int shared_fd;

static int is_readable(int fd, int timeout) { return poll(&(struct pollfd){fd, POLLIN, 0}, 1, timeout) == 1; }

static long receive(int fd) {
  int got = ERL_TICK;
  while (got == ERL_TICK && is_readable(fd, -1)) got = ei_xreceive_msg(fd, &message, &x);
  return got == ERL_MSG ? message.msgtype : got;
}

static void init(char const* name, char const* cookie) {
  char* const alive = strndup(name, strcspn(name, "@"));
  REQUIRE(ei_connect_xinit(&node, "127.0.0.1", alive, name, NULL, cookie, 1) == 0);
  free(alive);
}

static int listen_on_loopback(int* port) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t size = sizeof address;
  int const listener = socket(AF_INET, SOCK_STREAM, 0);
  REQUIRE(bind(listener, (struct sockaddr*)&address, size) == 0 && listen(listener, 5) == 0);
  REQUIRE(getsockname(listener, (struct sockaddr*)&address, &size) == 0);
  *port = ntohs(address.sin_port);
  return listener;
}

static int listen_and_publish(void) {
  int port = 0;
  int const listener = listen_on_loopback(&port);
  REQUIRE(ei_publish(&node, port) >= 0);
  REQUIRE(ei_accept_tmo(&node, listener, NULL, 1) == ERL_ERROR && erl_errno == ETIMEDOUT);
  return listener;
}

static void check_signals(int fd) {
  REQUIRE(receive(fd) == ERL_REG_SEND && strcmp(message.toname, "any") == 0);
  REQUIRE(receive(fd) == ERL_REG_SEND && strcmp(message.toname, "rex") == 0);
  REQUIRE(receive(fd) == ERL_LINK);
  REQUIRE(receive(fd) == ERL_UNLINK);
  REQUIRE(receive(fd) == ERL_EXIT2);
  erlang_pid from = message.from;
  usleep(100000); /* The flood fills every buffer meanwhile. */
  for (int i = 0; i < flood; ++i) {
    REQUIRE(receive(fd) == ERL_SEND && ei_cmp_pids(&message.to, ei_self(&node)) == 0);
    REQUIRE(ei_send(fd, &from, x.buff, x.index) == 0);
  }
  REQUIRE(receive(fd) == ERL_ERROR && erl_errno == EIO);
}

static int accept_peer(int listener, char const* name) {
  ErlConnect peer;
  REQUIRE(is_readable(listener, -1));
  int const fd = ei_accept(&node, listener, &peer);
  REQUIRE(fd >= 0 && strcmp(peer.nodename, name) == 0 && peer.ipadr[0] == 127 && !is_readable(listener, 0));
  return fd;
}

static void call_and_close(int fd) {
  REQUIRE(fd >= 0);
  REQUIRE(ei_rpc(&node, fd, "erlang", "node", "\x6a", 1, &x) == 0 && close(fd) == 0);
}

/* Each connection has a new name, because ei fails if the VM still knows the last one. */
static void forget_name(char const* cookie) {
  REQUIRE(ei_connect_xinit(&node, "127.0.0.1", NULL, NULL, NULL, cookie, 1) == 0);
}

static void check_ports(int port) {
  struct in_addr loopback = {htonl(INADDR_LOOPBACK)};
  char const* const cookie = getenv("REMORA_COOKIE");
  call_and_close(ei_connect_host_port(&node, "127.0.0.1", port));
  forget_name(cookie);
  call_and_close(ei_connect_host_port_tmo(&node, "localhost", port, wait_ms));
  forget_name(cookie);
  call_and_close(ei_xconnect_host_port(&node, &loopback, port));
  forget_name(cookie);
  call_and_close(ei_xconnect_host_port_tmo(&node, &loopback, port, wait_ms));
  forget_name("wrong");
  REQUIRE(ei_connect_host_port(&node, "127.0.0.1", port) == ERL_ERROR && erl_errno == EIO);
  int const silent = listen_on_loopback(&port);
  REQUIRE(ei_connect_host_port_tmo(&node, "127.0.0.1", port, 20) < 0 && erl_errno == ETIMEDOUT);
  REQUIRE(close(silent) == 0);
  REQUIRE(ei_connect_host_port(&node, "127.0.0.1", port) == ERL_CONNECT_FAIL && erl_errno == ECONNREFUSED);
}

static int send_frame(char letter, unsigned ms) {
  char bytes[frame_bytes];
  for (int i = 0; i < frame_bytes; ++i) bytes[i] = letter;
  ei_x_buff term;
  REQUIRE(ei_x_new_with_version(&term) == 0 && ei_x_encode_binary(&term, bytes, frame_bytes) == 0);
  int const result = ei_reg_send_tmo(&node, shared_fd, partner, term.buff, term.index, ms);
  ei_x_free(&term);
  return result;
}

static void* send_frames(void* letter) {
  for (int i = 0; i < frames_each; ++i)
    while (send_frame(*(char*)letter, 0) != 0)
      REQUIRE(errno == EAGAIN && poll(&(struct pollfd){shared_fd, POLLOUT, 0}, 1, -1) == 1);
  return NULL;
}

/* Two threads and a child send, while this thread receives the echoes. */
static void check_frames(int mode) {
  REQUIRE(fcntl(shared_fd, F_SETFL, mode) == 0);
  pid_t const child = fork();
  if (child == 0) send_frames("a"), _exit(0);
  pthread_t threads[senders - 1];
  for (int i = 0; i < senders - 1; ++i)
    REQUIRE(pthread_create(&threads[i], NULL, send_frames, &"bc"[i]) == 0);
  for (int i = 0; i < senders * frames_each; ++i) {
    REQUIRE(is_readable(shared_fd, -1) && ei_xreceive_msg_tmo(shared_fd, &message, &x, i % 2) == ERL_MSG);
    char const* const bytes = x.buff + x.index - frame_bytes;
    REQUIRE(x.index > frame_bytes && memcmp(bytes, bytes + 1, frame_bytes - 1) == 0);
  }
  for (int i = 0; i < senders - 1; ++i) REQUIRE(pthread_join(threads[i], NULL) == 0);
  REQUIRE(waitpid(child, NULL, 0) == child);
  if (mode == O_NONBLOCK) REQUIRE(ei_xreceive_msg(shared_fd, &message, &x) == ERL_ERROR && errno == EAGAIN);
}

/* The peer is suspended between the two lines. Each way to limit a send works, and leaves the connection usable. */
static void check_stall(void) {
  REQUIRE(puts("connected") >= 0 && fflush(stdout) == 0);
  while (send_frame('a', 50) == 0) continue;
  REQUIRE(erl_errno == ETIMEDOUT && fcntl(shared_fd, F_SETFL, O_NONBLOCK) == 0);
  while (send_frame('b', 0) == 0) continue;
  REQUIRE(errno == EAGAIN && fcntl(shared_fd, F_SETFL, 0) == 0);
  struct timeval const limit = {0, 20000};
  REQUIRE(setsockopt(shared_fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) == 0);
  while (send_frame('c', 0) == 0) continue;
  REQUIRE(errno == EAGAIN && puts("stalled") >= 0 && fflush(stdout) == 0);
  REQUIRE(send_frame('z', wait_ms) == 0);
}

static void run_case(char const* name, char* peer, int port) {
  if (strcmp(name, "ports") == 0) {
    check_ports(port);
    return;
  }
  shared_fd = ei_connect(&node, peer);
  REQUIRE(shared_fd >= 0);
  if (strcmp(name, "global") == 0) {
    erlang_pid holder;
    REQUIRE(ei_global_register(shared_fd, partner, ei_self(&node)) == 0);
    REQUIRE(ei_global_whereis(&node, shared_fd, partner, &holder, NULL) == 0);
    REQUIRE(ei_cmp_pids(&holder, ei_self(&node)) == 0);
    REQUIRE(ei_global_unregister(&node, shared_fd, partner) == 0);
    return;
  }
  if (strcmp(name, "stall") == 0) {
    check_stall();
    return;
  }
  REQUIRE(ei_x_format(&x, "~p", ei_self(&node)) == 0 &&
          ei_reg_send(&node, shared_fd, partner, x.buff, x.index) == 0);
  check_frames(0);
  check_frames(O_NONBLOCK);
}

int main(int argc, char** argv) {
  REQUIRE(argc >= 5 && ei_init() == 0 && ei_x_new(&x) == 0);
  partner = argv[3];
  if (argc > 5) {
    init(argv[1], getenv("REMORA_COOKIE"));
    run_case(argv[5], argv[2], (int)strtol(argv[4], NULL, 10));
    return 0;
  }
  init("stranger@127.0.0.1", "wrong");
  REQUIRE(ei_connect(&node, argv[2]) == ERL_ERROR && erl_errno == EIO);
  init(argv[1], getenv("REMORA_COOKIE"));
  REQUIRE(ei_connect(&node, "nobody@127.0.0.1") == ERL_NO_PORT && erl_errno == EIO);
  int fd = ei_connect(&node, argv[2]);
  REQUIRE(fd >= 0 && ei_rpc(&node, fd, "erlang", "node", "\x6a", 1, &x) == 0);
  int const got = ei_xreceive_msg_tmo(fd, &message, &x, 1);
  REQUIRE(got == ERL_TICK || (got == ERL_ERROR && erl_errno == ETIMEDOUT));

  int const listener = listen_and_publish();
  x.index = 0;
  ei_x_format(&x, "~p", ei_self(&node));
  ei_x_encode_empty_list(&x);
  REQUIRE(ei_reg_send(&node, fd, partner, x.buff, x.index) == 0 && close(fd) == 0);

  fd = accept_peer(listener, argv[2]);
  check_signals(fd);
  REQUIRE(ei_close_connection(fd) == 0);

  fd = accept_peer(listener, argv[2]);
  REQUIRE(receive(fd) == ERL_SEND);
  return ei_reg_send(&node, fd, partner, x.buff, x.index);
}
