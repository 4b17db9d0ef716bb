// One thread signals a completion once. Another waits for it once, and may then destroy it.
// wait() is a cancellation point where pthread_cancel runs destructors, which it does not on macOS.
#pragma once

#include <mutex>
#include <pthread.h>
#include <semaphore.h>

namespace remora::os {

#if defined(__linux__) && !defined(REMORA_POSIX)

class completion {
public:
  completion() { ::sem_init(&done_, 0, 0); }
  completion(completion const&) = delete;
  completion& operator=(completion const&) = delete;
  ~completion() { ::sem_destroy(&done_); }

  void signal() { ::sem_post(&done_); }
  void wait() {
    while (::sem_wait(&done_) != 0) {
    }
  }

private:
  ::sem_t done_{};
};

#else // On macOS sem_init() links, but always fails.

class completion {
public:
  ~completion() { ::pthread_cond_destroy(&changed_); }

  void signal() {
    std::lock_guard const hold(lock_);
    is_done_ = true;
    ::pthread_cond_signal(&changed_);
  }
  void wait() {
    int before = 0;
    ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before);
#ifdef __GLIBC__
    ::pthread_setcancelstate(before, nullptr);
#endif
    std::lock_guard const hold(lock_);
    while (!is_done_) ::pthread_cond_wait(&changed_, lock_.native_handle());
    ::pthread_setcancelstate(before, nullptr);
  }

private:
  std::mutex lock_;
  ::pthread_cond_t changed_ = PTHREAD_COND_INITIALIZER;
  bool is_done_ = false;
};

#endif

} // namespace remora::os
