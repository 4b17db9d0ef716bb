/* Claims about ei's connection functions, for c_node_SUITE. It runs both with ei alone and relinked.
 *   ei_check NAME@127.0.0.1 PEER PROCESS, with the cookie in REMORA_COOKIE */
#include <ei.h>

#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define REQUIRE(claim)                                                                                       \
  if (!(claim)) fprintf(stderr, "line %d: %s (erl_errno %d)\n", __LINE__, #claim, erl_errno), _exit(1)

enum { flood = 64 };

static ei_cnode node;
static ei_x_buff x;
static erlang_msg message;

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

static int listen_and_publish(void) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t size = sizeof address;
  int const listener = socket(AF_INET, SOCK_STREAM, 0);
  REQUIRE(bind(listener, (struct sockaddr*)&address, size) == 0 && listen(listener, 5) == 0);
  REQUIRE(getsockname(listener, (struct sockaddr*)&address, &size) == 0);
  REQUIRE(ei_publish(&node, ntohs(address.sin_port)) >= 0);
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

int main(int argc, char** argv) {
  REQUIRE(argc == 4 && ei_init() == 0 && ei_x_new(&x) == 0);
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
  REQUIRE(ei_reg_send(&node, fd, argv[3], x.buff, x.index) == 0 && close(fd) == 0);

  fd = accept_peer(listener, argv[2]);
  check_signals(fd);
  REQUIRE(ei_close_connection(fd) == 0);

  fd = accept_peer(listener, argv[2]);
  REQUIRE(receive(fd) == ERL_SEND);
  return ei_reg_send(&node, fd, argv[3], x.buff, x.index);
}
