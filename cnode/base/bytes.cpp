#include "base/bytes.hpp"

#include "os/facilities.hpp"

#include <algorithm>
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

block* grow_huge(block* old, std::size_t capacity) {
  std::size_t const size = (sizeof(block) + capacity + huge_page - 1) / huge_page * huge_page;
  void* const memory = std::aligned_alloc(huge_page, size);
  check_allocated(memory);
  os::prefer_huge_pages(memory, size);
  auto* const grown = new (memory) block;
  if (old != nullptr) {
    grown->size = old->size;
    std::memcpy(grown->data(), old->data(), old->size);
    std::free(old);
  }
  grown->capacity = size - sizeof(block);
  return grown;
}

} // namespace

block* grow(block* old, std::size_t capacity) {
  if (capacity >= huge_block_min) return grow_huge(old, capacity);
  auto const size = sizeof(block) + capacity;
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
  std::free(last);
}

} // namespace detail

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
