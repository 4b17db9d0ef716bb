// The records of node/running_work.hpp. Only its own thread writes a record, and a signal handler may read any.
#pragma once

#include "node/running_work.hpp"
#include "os/crash_signals.hpp"

#include <atomic>

namespace remora::io {

// Records are reused and never freed, so a handler can walk through them without a lock.
class alignas(64) thread_record final : public node::work_record { // NOLINT(*-virtual-class-destructor)
public:
  void set(node::process const& p) override;
  void set(node::work_name const& name);
  void clear() override;
  node::work_name read() const; // It is empty if the thread runs nothing, or keeps changing what it runs.

  static thread_record const* first();
  thread_record const* next() const { return next_; }

private:
  friend class recorded_thread;
  static thread_record& take();
  template <class Change>
  void write(Change change);

  std::atomic<unsigned> version_ = 0; // A sequence lock: it is odd during a write.
  node::work_name name_;
  std::atomic<bool> is_taken_ = true;
  thread_record* next_ = nullptr;
};

// While it lives, this thread has a record, and a stack on which its crash can be reported.
class recorded_thread {
public:
  recorded_thread();
  recorded_thread(recorded_thread const&) = delete;
  recorded_thread& operator=(recorded_thread const&) = delete;
  ~recorded_thread();

  thread_record& record() const { return record_; }

private:
  thread_record& record_;
  os::signal_stack stack_;
};

} // namespace remora::io
