/* The function that the benchmark calls in four ways. It computes for about a nanosecond per round. */
#pragma once

#include <stdint.h>

static inline uint64_t work(uint64_t size, uint64_t rounds) {
  uint64_t x = size + 1;
  for (; rounds > 0; --rounds) x = (x ^ (x >> 29U)) * 0x9e3779b97f4a7c15U;
  return x & 0xffffU;
}
