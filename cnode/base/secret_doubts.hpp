// Lines of a key, secret, token or cookie file that its author may not have meant as a secret: a title, a comment in a syntax
// that is not ours, an assignment, or a value in curly quotes. A passphrase can look like any of them, so none is skipped or
// repaired: a guess would give nodes different keys.
#pragma once

#include "base/text_file.hpp"

#include <optional>
#include <span>

namespace remora::base {

// A comment line that ends all doubt about the line below it. Every release reads it as a comment.
inline constexpr std::string_view literal_mark = "# literal";

struct doubt {
  text_error where;
  bool is_error = true; // Otherwise the file may well be right as it is, and deserves a warning.
};

// It is made of words, while another of `values` looks generated.
bool is_likely_title(text_line const& line, std::span<text_line const> values);

// It looks like the output of a generator, and not like words.
bool is_likely_generated(text_line const& line);

// `values` are the lines that would be used, and `all` includes the comments. An error is preferred to a warning.
std::optional<doubt> find_doubt(std::span<text_line const> values, std::span<text_line const> all);

} // namespace remora::base
