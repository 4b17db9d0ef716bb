/* work() behind a port with {packet, 4}. */
#include "request.h"

#include <arpa/inet.h>
#include <stdio.h>

int main(void) {
  static char request[32 << 20];
  uint32_t size = 0;
  erlang_pid from;
  ei_x_buff reply;
  ei_x_new(&reply);
  while (fread(&size, sizeof size, 1, stdin) == 1 && ntohl(size) <= sizeof request) {
    if (fread(request, ntohl(size), 1, stdin) != 1 || answer(request, &from, &reply) != 0) return 1;
    size = htonl((uint32_t)reply.index);
    fwrite(&size, sizeof size, 1, stdout);
    fwrite(reply.buff, (size_t)reply.index, 1, stdout);
    fflush(stdout);
  }
  return 0;
}
