#include "io/recorded_thread.hpp"

namespace remora::io {

namespace {

std::atomic<thread_record*> newest_record = nullptr;
constexpr int record_reads_max = 1'000; // The writer may have crashed in the middle.

} // namespace

template <class Change>
void thread_record::write(Change change) {
  auto const before = version_.load(std::memory_order_relaxed);
  version_.store(before + 1, std::memory_order_relaxed);
  std::atomic_thread_fence(std::memory_order_release);
  change();
  version_.store(before + 2, std::memory_order_release);
}

void thread_record::set(node::process const& p) {
  write([&] { name_.assign(p); });
}

void thread_record::set(node::work_name const& name) {
  write([&] { name_ = name; });
}

void thread_record::clear() {
  write([&] { name_.clear(); });
}

node::work_name thread_record::read() const {
  node::work_name copy;
  for (int i = 0; i < record_reads_max; ++i) {
    auto const before = version_.load(std::memory_order_acquire);
    copy = name_;
    std::atomic_thread_fence(std::memory_order_acquire);
    if (before % 2 == 0 && before == version_.load(std::memory_order_relaxed)) return copy;
  }
  copy.clear();
  return copy;
}

thread_record const* thread_record::first() { return newest_record; }

thread_record& thread_record::take() {
  for (auto* one = newest_record.load(); one != nullptr; one = one->next_)
    if (!one->is_taken_.exchange(true)) return *one;
  auto* const fresh = new thread_record();
  fresh->next_ = newest_record;
  while (!newest_record.compare_exchange_weak(fresh->next_, fresh)) continue;
  return *fresh;
}

recorded_thread::recorded_thread() : record_(thread_record::take()) {
  node::work_record::of_this_thread = &record_;
}

recorded_thread::~recorded_thread() {
  node::work_record::of_this_thread = nullptr;
  record_.is_taken_ = false;
}

} // namespace remora::io
