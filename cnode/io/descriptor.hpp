// descriptor: a file or a socket that is closed with its scope.
#pragma once

#include "os/descriptor.hpp"

#include <chrono>

namespace remora::io {

inline constexpr auto accept_pause =
    std::chrono::milliseconds(100); // when the system has no more descriptors

using os::descriptor;

} // namespace remora::io
