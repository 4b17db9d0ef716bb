/* What the port and the C-node share: {From, Ref, Binary, Rounds} is answered {From, Ref, Result}. */
#pragma once

#include "work.h"

#include <ei.h>

/* Returns 0 if `request` was understood. */
static inline int answer(char const* request, erlang_pid* from, ei_x_buff* reply) {
  int index = 1, arity = 0;
  size_t bits = 0;
  EI_ULONGLONG rounds = 0;
  erlang_ref ref;
  if (ei_decode_tuple_header(request, &index, &arity) || ei_decode_pid(request, &index, from) ||
      ei_decode_ref(request, &index, &ref) || ei_decode_bitstring(request, &index, NULL, NULL, &bits) ||
      ei_decode_ulonglong(request, &index, &rounds))
    return -1;
  reply->index = 0;
  return ei_x_encode_version(reply) || ei_x_encode_tuple_header(reply, 3) || ei_x_encode_pid(reply, from) ||
         ei_x_encode_ref(reply, &ref) || ei_x_encode_ulonglong(reply, work(bits / 8, rounds));
}
