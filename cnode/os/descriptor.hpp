// A file or a socket that is closed with its scope.
#pragma once

#include <unistd.h>

namespace remora::os {

struct descriptor {
  explicit descriptor(int opened) : number(opened) {}
  descriptor(descriptor const&) = delete;
  descriptor& operator=(descriptor const&) = delete;
  ~descriptor() {
    if (number >= 0) ::close(number);
  }

  int const number; // If it is negative, errno says why it could not be opened.
};

} // namespace remora::os
