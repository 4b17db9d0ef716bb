// The pool for blocking work at one moment.
#pragma once

#include "base/time.hpp"

#include <cstddef>
#include <string>

namespace remora::face {

struct pool_figures {
  std::size_t threads = 0;
  std::size_t busy = 0;
  std::size_t queued = 0;
  std::string oldest_job{}; // Among those that run. It is empty if none does.
  base::duration oldest_job_age{};
  base::duration full_for{}; // So long every thread has had the same job.
};

} // namespace remora::face
