// Splits PEM text into its blocks. It accepts what pasting does to them: indentation, joined or rewrapped lines, and `\n`
// written out. Errors never quote the text, which may hold a key.
#pragma once

#include "base/result.hpp"

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace remora::dist {

struct pem_block {
  std::string label; // Such as CERTIFICATE.
  std::size_t line = 1;
  bool starts_line = true; // Its BEGIN marker has a line to itself. OTP skips other blocks.
  bool is_encrypted = false;
  std::string text; // In the strict form of RFC 7468.
};

// There is at least one block. The error completes a sentence that starts with the file's name.
base::result<std::vector<pem_block>, std::string> read_pem(std::string_view text);

} // namespace remora::dist
