// Large blocks of bytes.hpp that wait to be used again. malloc returns such a block to the system, and the page faults of the
// next one cost several times as much as copying a message into it. All threads share them, without a lock.
#pragma once

#include <cstddef>

namespace remora::base {

// Blocks are kept only while such an object lives, and its owner must call free_all() regularly.
class spare_blocks {
public:
  static constexpr std::size_t bytes_max = 128U << 20U;

  spare_blocks();
  spare_blocks(spare_blocks const&) = delete;
  spare_blocks& operator=(spare_blocks const&) = delete;
  ~spare_blocks();

  static void free_all();
  static std::size_t bytes();
};

} // namespace remora::base
