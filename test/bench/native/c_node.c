/* work() in a plain ei C-node, which connects to bench@127.0.0.1 and exits with that connection. */
#include "request.h"

#include <arpa/inet.h>
#include <stdlib.h>

int main(void) {
  ei_cnode node;
  struct in_addr address = {htonl(INADDR_LOOPBACK)};
  char const* cookie = getenv("REMORA_COOKIE");
  ei_init();
  if (cookie == NULL || ei_connect_xinit(&node, "127.0.0.1", "c", "c@127.0.0.1", &address, cookie, 1) < 0)
    return 1;
  int const fd = ei_connect(&node, "bench@127.0.0.1");
  ei_x_buff request, reply;
  erlang_msg message;
  erlang_pid from;
  ei_x_new(&request);
  ei_x_new(&reply);
  for (int got = ERL_TICK; fd >= 0 && got != ERL_ERROR; request.index = 0) {
    got = ei_xreceive_msg(fd, &message, &request);
    if (got == ERL_MSG && answer(request.buff, &from, &reply) == 0)
      ei_send(fd, &from, reply.buff, reply.index);
  }
  return 0;
}
