// Text as editors and shells save it. Every file that people write goes through decode_text(), so that the parsers
// see only UTF-8 with LF line ends.
#pragma once

#include "base/result.hpp"

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace remora::base {

// The cause never quotes the file, which may hold a secret.
struct text_error {
  std::size_t line = 1;
  std::string cause;
};

// A quarter of the bytes are NUL, as in UTF-16 or UTF-32 that is mostly ASCII, and unlike random bytes. The threshold
// must not rise, because a secret that passed for random bytes would have another value than its text.
bool is_wide_text(std::string_view bytes);

// Turns CRLF and CR into LF, and drops UTF-8's byte order marks at the start of a line. Other bytes pass through even if
// they are not UTF-8, because they may be in a comment. It refuses wide text, and anything with the mark of UTF-16. Other
// data with a NUL byte comes back unchanged.
//
// The result is built in one allocation, so wiping it leaves no copy of a secret.
result<std::string, text_error> decode_text(std::string_view bytes);

// Removes white space from both ends, including the no-break and zero-width spaces of text pasted from a web page.
std::string_view trim(std::string_view text);

struct text_line {
  std::size_t number = 1;
  std::string_view text; // Without the line end.
};

// The lines of decoded text that are not blank. They point into `text`.
std::vector<text_line> lines_of(std::string_view text);

} // namespace remora::base
