#include "base/bytes.hpp"

#include "base/spare_blocks.hpp"
#include "os/facilities.hpp"
#include "os/system.hpp"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <new>

namespace remora::base {

namespace detail {

namespace {

// From this size on blocks are of huge pages where the system has them: a 64 MiB message is 32 page faults
// instead of 16,384.
constexpr std::size_t huge_block_min = 4U << 20U;
constexpr std::size_t huge_page = 2U << 20U;

// A program's handler for failed allocations also hears of those that bypass operator new.
void check_allocated(void const* memory) {
  if (memory != nullptr) return;
  if (auto const handler = std::get_new_handler()) handler();
  check(false, "buffer: out of memory");
}

// Blocks between these sizes have one of four sizes for each power of two, so that a spare one fits other messages too.
constexpr std::size_t spare_block_min = 64U << 10U;
constexpr std::size_t spare_block_max = 64U << 20U;

constexpr std::size_t size_step(std::size_t size) { return std::bit_floor(size) / 4; }
constexpr std::size_t shelf_of(std::size_t size) {
  return 4 * static_cast<std::size_t>(std::bit_width(size / spare_block_min) - 1) + size / size_step(size) -
         4;
}
constexpr std::size_t rounded_up(std::size_t size, std::size_t step) {
  return (size + step - 1) / step * step;
}

// These three are accessed atomically. A thread owns the block that it has swapped out of a place.
constinit std::array<std::array<block*, 16>, shelf_of(spare_block_max) + 1> shelves{};
constinit std::size_t spare_bytes = 0;
constinit std::size_t spare_owners = 0;

block* take_from(block*& place) {
  if (__atomic_load_n(&place, __ATOMIC_SEQ_CST) == nullptr) return nullptr;
  auto* const taken = __atomic_exchange_n(&place, nullptr, __ATOMIC_SEQ_CST);
  if (taken != nullptr) __atomic_sub_fetch(&spare_bytes, sizeof(block) + taken->capacity, __ATOMIC_RELAXED);
  return taken;
}

block* take_spare(std::size_t size) {
  if (size > spare_block_max) return nullptr;
  for (auto& place : shelves[shelf_of(size)])
    if (auto* const taken = take_from(place)) return taken;
  return nullptr;
}

bool keep_spare(block* last) {
  std::size_t const size = sizeof(block) + last->capacity;
  if (size < spare_block_min || size > spare_block_max ||
      __atomic_load_n(&spare_owners, __ATOMIC_RELAXED) == 0)
    return false;
  if (__atomic_add_fetch(&spare_bytes, size, __ATOMIC_RELAXED) <= spare_blocks::bytes_max)
    for (auto& place : shelves[shelf_of(size)])
      if (block* none = nullptr;
          __atomic_compare_exchange_n(&place, &none, last, false, __ATOMIC_SEQ_CST, __ATOMIC_RELAXED))
        return true;
  __atomic_sub_fetch(&spare_bytes, size, __ATOMIC_RELAXED);
  return false;
}

void* allocate_large(std::size_t size) {
  void* const memory = size >= huge_block_min ? std::aligned_alloc(huge_page, size) : std::malloc(size);
  check_allocated(memory);
  if (size >= huge_block_min) os::prefer_huge_pages(memory, size);
  return memory;
}

block* grow_large(block* old, std::size_t size) {
  if (size <= spare_block_max) size = rounded_up(size, size_step(size));
  if (size >= huge_block_min) size = rounded_up(size, huge_page);
  void* const spare = take_spare(size);
  auto* const grown = new (spare != nullptr ? spare : allocate_large(size)) block;
  grown->capacity = size - sizeof(block);
  if (old != nullptr) {
    grown->size = old->size;
    std::memcpy(grown->data(), old->data(), old->size);
    release(old);
  }
  return grown;
}

} // namespace

block* grow(block* old, std::size_t capacity) {
  auto const size = sizeof(block) + capacity;
  if (size >= spare_block_min) return grow_large(old, size);
  void* const memory = old == nullptr ? std::malloc(size) : std::realloc(old, size);
  check_allocated(memory);
  block* const grown = old != nullptr ? static_cast<block*>(memory) : new (memory) block;
  grown->capacity = capacity;
  return grown;
}

void release(block* last) {
  if (last->adopts) {
    void* adopted = nullptr;
    std::memcpy(&adopted, last->data(), sizeof adopted);
    std::free(adopted);
  }
  if (!keep_spare(last)) std::free(last);
}

} // namespace detail

spare_blocks::spare_blocks() { __atomic_add_fetch(&detail::spare_owners, 1, __ATOMIC_SEQ_CST); }

spare_blocks::~spare_blocks() {
  __atomic_sub_fetch(&detail::spare_owners, 1, __ATOMIC_SEQ_CST);
  free_all();
}

void spare_blocks::free_all() {
  for (auto& shelf : detail::shelves)
    for (auto& place : shelf)
      if (auto* const spare = detail::take_from(place)) {
        os::discard_pages(spare->data(), spare->capacity);
        std::free(spare);
      }
}

std::size_t spare_blocks::bytes() { return __atomic_load_n(&detail::spare_bytes, __ATOMIC_RELAXED); }

blob blob::adopt(void* memory, std::size_t size) {
  blob out;
  out.block_ = detail::grow(nullptr, sizeof memory);
  out.block_->adopts = true;
  std::memcpy(out.block_->data(), &memory, sizeof memory);
  out.data_ = static_cast<std::uint8_t const*>(memory);
  out.size_ = size;
  return out;
}

void buffer::enlarge(std::size_t needed) {
  constexpr std::size_t least = 128; // most messages that OTP's own processes send, whole
  block_ = detail::grow(block_, std::max({needed, 2 * capacity(), least}));
}

} // namespace remora::base
