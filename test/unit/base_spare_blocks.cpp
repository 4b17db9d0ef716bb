#include "base/bytes.hpp"
#include "base/spare_blocks.hpp"

#include <doctest/doctest.h>

#include <atomic>
#include <thread>
#include <vector>

namespace spare_blocks_test {

using remora::base::buffer;
using remora::base::spare_blocks;

buffer with_room(std::size_t capacity) {
  buffer out;
  out.reserve(capacity);
  return out;
}

TEST_CASE("spare blocks: a large block serves the next message of about its size") {
  spare_blocks const keeps;
  for (std::size_t const size : {66'000U, 300'000U, 1'100'000U, 4'500'000U, 34'000'000U}) {
    spare_blocks::free_all();
    auto const* const first = with_room(size).data();
    CHECK(spare_blocks::bytes() >= size);
    CHECK(spare_blocks::bytes() <= size + size / 2);
    auto const second = with_room(size + size / 20);
    CHECK(second.data() == first);
    CHECK(second.empty());
    CHECK(spare_blocks::bytes() == 0);
  }
}

TEST_CASE("spare blocks: they are limited, and end with their owner") {
  {
    spare_blocks const keeps;
    std::vector<buffer> all;
    for (std::size_t size = 1U << 20U; size < 100U << 20U; size += size / 8) all.push_back(with_room(size));
    all.clear();
    CHECK(spare_blocks::bytes() > spare_blocks::bytes_max / 2);
    CHECK(spare_blocks::bytes() <= spare_blocks::bytes_max);
  }
  with_room(1U << 20U);
  CHECK(spare_blocks::bytes() == 0);
}

TEST_CASE("spare blocks: no two threads get the same one") {
  spare_blocks const keeps;
  std::atomic<int> wrong = 0;
  std::vector<std::jthread> threads;
  for (std::uint8_t mark = 0; mark < 4; ++mark)
    threads.emplace_back([&wrong, mark] {
      for (int i = 0; i < 20'000; ++i) {
        auto bytes = with_room(70'000);
        bytes.put(mark);
        if (i % 64 == 0) std::this_thread::yield();
        if (i % 1024 == 0) spare_blocks::free_all();
        bytes.reserve(100'000);
        wrong += bytes.size() != 1 || bytes.view()[0] != mark ? 1 : 0;
      }
    });
  threads.clear();
  spare_blocks::free_all();
  CHECK(wrong == 0);
  CHECK(spare_blocks::bytes() == 0);
}

} // namespace spare_blocks_test
