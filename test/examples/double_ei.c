/* A C-node that answers {From, N} and gen_server calls with 2 * N.
 *   PROGRAM NAME@127.0.0.1, with the cookie in REMORA_COOKIE */
#include <ei.h>

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Returns 0 if `request` was understood. */
static int answer(char const* request, erlang_pid* to, ei_x_buff* reply) {
  int index = 0, version = 0, arity = 0;
  long n = 0;
  char tag[MAXATOMLEN];
  if (ei_decode_version(request, &index, &version) || ei_decode_tuple_header(request, &index, &arity))
    return -1;
  ei_x_encode_version(reply);
  if (arity == 3) { /* {'$gen_call', {From, Tag}, N} */
    if (ei_decode_atom(request, &index, tag) || strcmp(tag, "$gen_call") != 0) return -1;
    if (ei_decode_tuple_header(request, &index, &arity) || ei_decode_pid(request, &index, to)) return -1;
    int const begin = index;
    if (ei_skip_term(request, &index)) return -1;
    ei_x_encode_tuple_header(reply, 2);
    ei_x_append_buf(reply, request + begin, index - begin);
  } else if (arity != 2 || ei_decode_pid(request, &index, to)) {
    return -1;
  }
  return ei_decode_long(request, &index, &n) || ei_x_encode_longlong(reply, 2LL * (int)n);
}

int main(int argc, char** argv) {
  if (argc != 2 || getenv("REMORA_COOKIE") == NULL) return 2;
  ei_cnode node;
  ErlConnect peer;
  struct in_addr address = {htonl(INADDR_LOOPBACK)};
  char name[MAXNODELEN] = {0};
  int port = 0;
  for (size_t i = 0; i + 1 < sizeof name && argv[1][i] != '\0' && argv[1][i] != '@'; ++i)
    name[i] = argv[1][i];
  ei_init();
  if (ei_connect_xinit(&node, "127.0.0.1", name, argv[1], &address, getenv("REMORA_COOKIE"), 1) < 0) return 1;
  int const listener = ei_xlisten(&node, &address, &port, 5);
  if (listener < 0 || ei_publish(&node, port) < 0) return 1;
  puts("ready");
  fflush(stdout);
  int const fd = ei_accept(&node, listener, &peer);

  ei_x_buff request, reply;
  erlang_msg message;
  erlang_pid to;
  ei_x_new(&request);
  ei_x_new(&reply);
  for (;;) {
    request.index = reply.index = 0;
    int const got = ei_xreceive_msg(fd, &message, &request);
    if (got == ERL_ERROR) break;
    if (got != ERL_MSG || message.msgtype != ERL_REG_SEND) continue;
    if (answer(request.buff, &to, &reply) == 0) ei_send(fd, &to, reply.buff, reply.index);
  }
  ei_x_free(&request);
  ei_x_free(&reply);
  return 0;
}
