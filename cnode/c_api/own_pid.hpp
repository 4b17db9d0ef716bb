#pragma once

#include <sys/types.h>

namespace remora::c_api {

::pid_t own_pid(); // It is getpid() without the system call.

} // namespace remora::c_api
