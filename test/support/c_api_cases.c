/* What ei programs rely on, done with remora.h, for c_node_SUITE. It prints the first claim that fails.
 *   c_api_cases NAME PEER CASE [OPTION...]
 * It sends to the peer's process that is registered as CASE. */
#include <remora.h>

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define REQUIRE(claim)                                                                                       \
  if (!(claim)) fprintf(stderr, "line %d: %s (%s)\n", __LINE__, #claim, remora_error()), _exit(1)

static remora_node* node;
static char const* peer;
static char const* test;
static ei_x_buff x;
static erlang_msg message;

static int send_buffer(int timeout) {
  return remora_reg_send_tmo(node, peer, test, x.buff, x.index, timeout);
}

static void introduce(void) {
  x.index = 0;
  ei_x_encode_pid(&x, remora_self(node));
  REQUIRE(send_buffer(REMORA_FOREVER) == 0);
}

static void receive(void) { REQUIRE(remora_receive(node, &message, &x, REMORA_FOREVER) == ERL_MSG); }

static void expect_down(char const* name) {
  char atom[MAXATOMLEN];
  int index = 1, arity = 0;
  receive();
  REQUIRE(ei_decode_tuple_header(x.buff, &index, &arity) == 0 && arity == 2);
  REQUIRE(ei_decode_atom(x.buff, &index, atom) == 0 && strcmp(atom, "nodedown") == 0);
  REQUIRE(ei_decode_atom(x.buff, &index, atom) == 0 && strcmp(atom, name) == 0);
}

static void trailing_bytes(void) {
  ei_x_encode_list_header(&x, 0);
  ei_x_encode_empty_list(&x);
  REQUIRE(send_buffer(REMORA_FOREVER) == 0);
  REQUIRE(remora_rpc(node, peer, "erlang", "node", "\x6a\x6a", 2, &x, REMORA_FOREVER) == 0);
}

static void* block_in(void* call) {
  if (strcmp(call, "receive") == 0) receive();
  if (strcmp(call, "send") == 0)
    for (;;) send_buffer(REMORA_FOREVER);
  remora_reg_call(node, peer, test, "\x6a", 1, &x, REMORA_FOREVER);
  return NULL;
}

static void cancel(char* call) {
  pthread_t thread = 0;
  void* result = NULL;
  pthread_create(&thread, NULL, block_in, call);
  usleep(20000);
  REQUIRE(pthread_cancel(thread) == 0 && pthread_join(thread, &result) == 0 && result == PTHREAD_CANCELED);
}

static void encode_large(void) {
  static char data[1 << 20];
  x.index = 0;
  ei_x_encode_binary(&x, data, sizeof data);
}

/* The peer is suspended after the first line, and resumed after the second. */
static void exit_delivers(void) {
  int sent = 0, status = 0;
  REQUIRE(remora_connect(node, peer) == 0 && remora_register(node, "c") == 0);
  puts("connected");
  receive();
  encode_large();
  while ((status = send_buffer(50)) == 0) ++sent;
  REQUIRE(status == ERL_TIMEOUT);
  printf("%d\n", sent);
}

static void send_large(void) {
  encode_large();
  REQUIRE(send_buffer(REMORA_FOREVER) == 0);
}

static void peer_loss(void) {
  REQUIRE(remora_monitor_node(node, "nobody@127.0.0.1", 1) == 0);
  expect_down("nobody@127.0.0.1");
  char const* const monitored[] = {peer, NULL};
  for (int i = 0; i < 2; ++i) {
    REQUIRE(remora_monitor_node(node, monitored[i], 1) == 0);
    introduce();
    expect_down(peer);
  }
  REQUIRE(remora_monitor_node(node, NULL, 0) == 0);
  introduce();
  receive();
  int index = 1;
  REQUIRE(ei_decode_atom(x.buff, &index, NULL) == 0); /* No nodedown has come before it. */
}

static void cancel_and_fork(void) {
  int status = -1;
  cancel("receive");
  cancel("call");
  encode_large();
  cancel("send");
  if (fork() == 0) {
    REQUIRE(send_buffer(REMORA_FOREVER) == ERL_ERROR && strstr(remora_error(), "fork") != NULL);
    REQUIRE(remora_receive(node, &message, &x, REMORA_FOREVER) == ERL_ERROR);
    remora_free(node);
    exit(0);
  }
  REQUIRE(wait(&status) > 0 && status == 0);
  introduce();
  remora_free(node);
}

static void aliases_and_timeouts(void) {
  erlang_ref alias;
  erlang_pid server;
  int index = 1;
  introduce();
  receive();
  REQUIRE(ei_decode_ref(x.buff, &index, &alias) == 0);
  REQUIRE(remora_alias_send(node, &alias, "\x61\x07", 2, REMORA_FOREVER) == 0);
  receive();
  index = 1;
  REQUIRE(ei_decode_pid(x.buff, &index, &server) == 0);
  REQUIRE(remora_call(node, &server, "\x6a", 1, &x, 60000) == ERL_ERROR); /* It exits with `timeout`. */
  x.index = 0;
  ei_x_format_wo_ver(&x, "[60000]");
  REQUIRE(remora_rpc(node, peer, "timer", "sleep", x.buff, x.index, &x, 1) == ERL_TIMEOUT);
}

static void taken_name(int connects) {
  REQUIRE(!connects || remora_connect(node, peer) == 0);
  REQUIRE(remora_global_register(node, "patient") == ERL_ERROR && strstr(remora_error(), "taken") != NULL);
}

static int is_case(char const* name) { return strcmp(test, name) == 0; }

int main(int argc, char** argv) {
  REQUIRE(argc >= 4 && setvbuf(stdout, NULL, _IOLBF, 0) == 0);
  peer = argv[2];
  test = argv[3];
  ei_x_new(&x);
  if (is_case("exit_handler_sends")) REQUIRE(atexit(send_large) == 0);
  node = remora_start(argv[1], NULL, (char const* const*)argv + 4);
  REQUIRE(node != NULL);
  if (is_case("trailing_bytes")) trailing_bytes();
  if (is_case("exit_delivers")) exit_delivers();
  if (is_case("peer_loss")) peer_loss();
  if (is_case("cancel_and_fork")) cancel_and_fork();
  if (is_case("aliases_and_timeouts")) aliases_and_timeouts();
  if (is_case("taken_name")) taken_name(argc == 4);
  if (is_case("free_name"))
    REQUIRE(remora_connect(node, peer) == 0 && remora_global_register(node, "c") == 0);
  if (is_case("idle") || is_case("full_inbox")) introduce(), pause();
  return 0;
}
