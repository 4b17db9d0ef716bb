// Reads Linux's /proc.
#pragma once

#include "os/descriptor.hpp"

#include <array>
#include <fcntl.h>
#include <string>

namespace remora::os {

// The result is empty if the file cannot be read. A std::ifstream would open it without close-on-exec.
inline std::string read_proc_file(char const* path) {
  constexpr std::size_t bytes_max = 256U << 20U; // It is enough for a table of a million sockets.
  descriptor const file(::open(path, O_RDONLY | O_CLOEXEC));
  std::string text;
  std::array<char, 16U << 10U> part{};
  while (file.number >= 0 && text.size() <= bytes_max) {
    auto const count = ::read(file.number, part.data(), part.size());
    if (count == 0) return text;
    if (count < 0) break;
    text.append(part.data(), static_cast<std::size_t>(count));
  }
  return {};
}

} // namespace remora::os
