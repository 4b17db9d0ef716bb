/* Uses each function of remora.h against an OTP node, for native_SUITE. Prints "ok", or the first claim that fails.
 *   c_api_check NAME PEER COOKIE [OPTION...]
 * With options it does not connect, but waits until discovery has. */
#include <remora.h>

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define REQUIRE(claim)                                                                                       \
  if (!(claim)) printf("line %d: %s (%s)\n", __LINE__, #claim, remora_error()), exit(1)

enum { thread_count = 4, calls_each = 200, flood = 20000 };

static remora_node* node;
static char const* peer;

static int is_term(char const* bytes, int index, char const* expected) {
  char* text = NULL;
  ei_s_print_term(&text, bytes, &index);
  int const same = text != NULL && strcmp(text, expected) == 0;
  free(text);
  return same;
}

static erlang_pid start_idle_process(void) {
  ei_x_buff x;
  erlang_pid pid;
  int index = 0;
  ei_x_new(&x);
  REQUIRE(remora_rpc(node, peer, "native_SUITE", "spawn_idle", "\x6a", 1, &x, REMORA_FOREVER) == 0);
  REQUIRE(ei_decode_pid(x.buff, &index, &pid) == 0);
  ei_x_free(&x);
  return pid;
}

static void* call_often(void* unused) {
  ei_x_buff request, reply;
  ei_x_new(&request);
  ei_x_new(&reply);
  for (long i = 0; i < calls_each; ++i) {
    long answer = -1;
    int index = request.index = 0;
    ei_x_encode_long(&request, i << 24);
    REQUIRE(remora_reg_call(node, peer, "echo", request.buff, request.index, &reply, REMORA_FOREVER) == 0);
    REQUIRE(ei_decode_long(reply.buff, &index, &answer) == 0 && answer == i << 24);
  }
  ei_x_free(&request);
  ei_x_free(&reply);
  return unused;
}

static void* receive_until_stopped(void* unused) {
  erlang_msg message;
  ei_x_buff x;
  ei_x_new(&x);
  REQUIRE(remora_receive(node, &message, &x, REMORA_FOREVER) == ERL_ERROR);
  ei_x_free(&x);
  return unused;
}

static void check_bad_input(ei_x_buff* x) {
  REQUIRE(remora_start("no host", "c", NULL) == NULL);
  REQUIRE(remora_start("a@127.0.0.1", "c", (char const*[]){"--no-such", NULL}) == NULL);
  REQUIRE(strstr(remora_error(), "--no-such") != NULL);
  REQUIRE(remora_start(remora_self(node)->node, "c", NULL) == NULL);
  REQUIRE(remora_connect(node, "nobody@127.0.0.1") == ERL_ERROR);
  REQUIRE(remora_reg_send(node, peer, "echo", "\x83\x68\x02\x6a", 4) == ERL_ERROR);
  REQUIRE(remora_reg_send(node, peer, "\xff", "\x6a", 1) == ERL_ERROR);
  REQUIRE(remora_send(node, NULL, "\x6a", 1) == ERL_ERROR);
  REQUIRE(remora_reg_call(node, peer, "nobody", "\x6a", 1, x, REMORA_FOREVER) == ERL_ERROR);
  REQUIRE(is_term(x->buff, 0, "noproc"));
  REQUIRE(remora_pg_join(node, "no_scope", "workers") == ERL_ERROR);
}

static void check_links_and_monitors(ei_x_buff* x) {
  erlang_msg message;
  erlang_ref ref, down;
  erlang_pid other = start_idle_process();
  REQUIRE(remora_call(node, &other, "\x6a", 1, x, 1) == ERL_TIMEOUT);
  REQUIRE(remora_link(node, &other) == 0 && remora_send(node, &other, "\x61\x07", 2) == 0);
  REQUIRE(remora_receive(node, &message, x, REMORA_FOREVER) == ERL_MSG && message.msgtype == ERL_EXIT);
  REQUIRE(message.from.num == other.num && is_term(x->buff, 1, "7"));

  other = start_idle_process();
  REQUIRE(remora_link(node, &other) == 0 && remora_unlink(node, &other) == 0);
  REQUIRE(remora_monitor(node, &other, &ref) == 0 && remora_demonitor(node, &ref) == 0);
  REQUIRE(remora_monitor(node, &other, &ref) == 0 && remora_send(node, &other, "\x61\x08", 2) == 0);
  REQUIRE(remora_receive(node, &message, x, REMORA_FOREVER) == ERL_MSG && message.msgtype == ERL_SEND);
  int index = 1, arity = 0;
  REQUIRE(ei_decode_tuple_header(x->buff, &index, &arity) == 0 && ei_skip_term(x->buff, &index) == 0);
  REQUIRE(ei_decode_ref(x->buff, &index, &down) == 0 && down.n[0] == ref.n[0]);
}

/* The peer finds this process by its global name and its group, and then sends more than the inbox holds. */
static void check_names_and_groups(ei_x_buff* x) {
  erlang_msg message;
  erlang_pid pid;
  struct pollfd readable = {.fd = remora_fd(node), .events = POLLIN};
  REQUIRE(remora_global_register(node, "echo") == ERL_ERROR);
  REQUIRE(remora_register(node, "c") == 0 && remora_global_register(node, "c") == 0);
  REQUIRE(remora_pg_join(node, NULL, "workers") == 0 &&
          remora_pg_members(node, NULL, "workers", &pid, 1) == 1);
  REQUIRE(poll(&readable, 1, 0) == 0 && remora_receive(node, &message, x, 0) == ERL_TIMEOUT);
  REQUIRE(remora_rpc(node, peer, "native_SUITE", "find_c_node", "\x6a", 1, x, REMORA_FOREVER) == 0);
  for (long i = 1, n = 0; i <= flood; ++i) {
    int index = 1;
    REQUIRE(poll(&readable, 1, -1) == 1 && remora_receive(node, &message, x, 0) == ERL_MSG);
    REQUIRE(ei_decode_long(x->buff, &index, &n) == 0 && n == i);
  }
  REQUIRE(message.msgtype == ERL_REG_SEND && !strcmp(message.toname, "c") &&
          !strcmp(message.from.node, peer));
  REQUIRE(remora_pg_leave(node, NULL, "workers") == 0 &&
          remora_pg_members(node, NULL, "workers", NULL, 0) == 0);
  REQUIRE(remora_global_unregister(node, "c") == 0 && remora_global_whereis(node, "c", &pid) == ERL_ERROR);
}

int main(int argc, char** argv) {
  ei_x_buff x;
  erlang_pid pid;
  pthread_t threads[thread_count];
  struct sigaction before[NSIG] = {0}, after = {0};
  REQUIRE(argc >= 4);
  peer = argv[2];
  for (int s = 1; s <= SIGSYS; ++s) sigaction(s, NULL, &before[s]);
  node = remora_start(argv[1], argv[3], (char const* const*)argv + 4);
  REQUIRE(node != NULL);
  if (argc == 4) REQUIRE(remora_connect(node, peer) == 0);
  while (remora_global_whereis(node, "echo", &pid) != 0) usleep(1000);
  for (int s = 1; s <= SIGSYS; ++s)
    REQUIRE(sigaction(s, NULL, &after) || after.sa_handler == before[s].sa_handler);

  ei_x_new(&x);
  check_bad_input(&x);
  check_links_and_monitors(&x);
  check_names_and_groups(&x);
  for (int i = 0; i < thread_count; ++i) pthread_create(&threads[i], NULL, call_often, NULL);
  for (int i = 0; i < thread_count; ++i) pthread_join(threads[i], NULL);

  pthread_create(&threads[0], NULL, receive_until_stopped, NULL);
  remora_stop(node);
  pthread_join(threads[0], NULL);
  REQUIRE(remora_connect(node, peer) == ERL_ERROR);
  remora_free(node);
  ei_x_free(&x);
  puts("ok");
  return 0;
}
