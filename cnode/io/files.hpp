// Small files, read whole: what they are is checked before a byte is read, so that a pipe or a device under
// that name does not hold up the program.
#pragma once

#include "base/result.hpp"

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <sys/stat.h>

namespace remora::io {

struct file_problem {
  enum class kind : std::uint8_t { missing, unreadable, too_large, refused };
  kind what = kind::missing;
  std::string why; // a sentence
  std::string cause{}; // This is the system's reason alone, if the file could not be read.
};

struct reading {
  std::function<std::string(struct stat const&)> check{}; // of the open file: why it is refused, or nothing
  bool wipes = false;                                     // nothing that was read stays anywhere else
  bool decodes = false; // Applies base::decode_text(). Otherwise the bytes come back unchanged.
};

base::result<std::string, file_problem> read_text_file(std::string const& path, std::size_t bytes_max,
                                                       reading const& how = {});

} // namespace remora::io
