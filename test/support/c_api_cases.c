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
static void send_until_timeout(int bytes, int timeout) {
  static char const data[1 << 20];
  int sent = 0, status = 0;
  REQUIRE(remora_connect(node, peer) == 0 && remora_register(node, "c") == 0);
  puts("connected");
  receive();
  x.index = 0;
  ei_x_encode_binary(&x, data, bytes);
  while ((status = send_buffer(timeout)) == 0) REQUIRE(++sent < (100 << 20) / bytes);
  REQUIRE(status == ERL_TIMEOUT);
  printf("%d\n", sent);
}

static void send_large(void) {
  introduce(); /* The next send is queued. */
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

enum { senders = 4, burst_length = 5000 };

/* Small and large messages, by name and by pid. */
static void* send_burst(void* thread) {
  static char const padding[100000];
  ei_x_buff own;
  ei_x_new(&own);
  for (long i = 1; i <= burst_length; ++i) {
    own.index = 0;
    ei_x_encode_tuple_header(&own, 3);
    ei_x_encode_long(&own, *(long*)thread);
    ei_x_encode_long(&own, i);
    ei_x_encode_binary(&own, padding, i % 100 == 0 ? sizeof padding : 1);
    REQUIRE((i % 2 == 0 ? remora_reg_send(node, peer, test, own.buff, own.index)
                        : remora_send(node, &message.from, own.buff, own.index)) == 0);
  }
  ei_x_free(&own);
  return NULL;
}

static void in_threads(void* (*run)(void*)) {
  static long numbers[senders] = {1, 2, 3, 4};
  pthread_t threads[senders];
  for (int i = 0; i < senders; ++i) REQUIRE(pthread_create(&threads[i], NULL, run, &numbers[i]) == 0);
  for (int i = 0; i < senders; ++i) REQUIRE(pthread_join(threads[i], NULL) == 0);
}

static void bursts_keep_order(void) {
  introduce();
  receive();
  in_threads(send_burst);
  exit(0);
}

/* The peer counts what it has got when each call arrives. */
static void calls_follow_sends(void) {
  for (long i = 1; i <= 500; ++i) {
    long count = 0;
    int index = 0;
    introduce();
    REQUIRE(remora_reg_call(node, peer, test, "\x6a", 1, &x, REMORA_FOREVER) == 0);
    REQUIRE(ei_decode_long(x.buff, &index, &count) == 0 && count == i);
  }
}

/* Each thread answers until it gets [], so a lost wake-up leaves one asleep. */
static void* echo_until_nil(void* unused) {
  ei_x_buff own;
  erlang_msg got;
  ei_x_new(&own);
  while (remora_receive(node, &got, &own, REMORA_FOREVER) == ERL_MSG && own.buff[1] != ERL_NIL_EXT)
    REQUIRE(remora_send(node, &got.from, own.buff, own.index) == 0);
  ei_x_free(&own);
  return unused;
}

static void threads_share_messages(void) {
  introduce();
  in_threads(echo_until_nil);
}

static void sends_fail(void) {
  introduce();
  introduce();
  REQUIRE(remora_reg_send(node, peer, test, "\x68\x02\x6a", 3) == ERL_ERROR);
  REQUIRE(remora_reg_send(node, peer, test, "\x74\0\0\0\x02\x6a\x6a\x6a\x6a", 9) == ERL_ERROR);
  REQUIRE(strstr(remora_error(), "twice") != NULL);
  REQUIRE(remora_monitor_node(node, peer, 1) == 0);
  puts("connected");
  expect_down(peer);
  REQUIRE(remora_reg_send(node, peer, test, "\x6a", 1) == ERL_ERROR);
}

static void send_after_stop(void) {
  introduce();
  introduce();
  remora_stop(node);
  REQUIRE(send_buffer(REMORA_FOREVER) == ERL_ERROR && strstr(remora_error(), "stopped") != NULL);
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
  if (is_case("exit_delivers")) send_until_timeout(1 << 20, 50);
  if (is_case("small_sends_wait")) send_until_timeout(1000, 0);
  if (is_case("bursts_keep_order")) bursts_keep_order();
  if (is_case("calls_follow_sends")) calls_follow_sends();
  if (is_case("threads_share_messages")) threads_share_messages();
  if (is_case("sends_fail")) sends_fail();
  if (is_case("send_after_stop")) send_after_stop();
  if (is_case("peer_loss")) peer_loss();
  if (is_case("cancel_and_fork")) cancel_and_fork();
  if (is_case("aliases_and_timeouts")) aliases_and_timeouts();
  if (is_case("taken_name")) taken_name(argc == 4);
  if (is_case("free_name"))
    REQUIRE(remora_connect(node, peer) == 0 && remora_global_register(node, "c") == 0);
  if (is_case("idle") || is_case("full_inbox")) introduce(), pause();
  return 0;
}
