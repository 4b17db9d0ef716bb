// The contents of key, secret, token and cookie files. Each parser takes the file's bytes and decodes them itself,
// because a file of random bytes is a valid key and must not be changed.
//
// In a text file, a line that starts with # is a comment. So is one that starts with % and has a space, since a
// generated password may start with % too, and one that starts with "; " or "// ".
//
// White space around a value is dropped. A value that is one word of at least
// 16 bytes may be quoted or followed by a comment; anything else may be a passphrase, and is taken as it is.
//
// A line that may not be meant as a secret (base/secret_doubts.hpp) is an error, or goes to `warn`.
#pragma once

#include "base/text_file.hpp"

#include <cstddef>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::base {

using text_warning = std::function<void(text_error const&)>;

// One key on each line. The list is empty if the file has only comments.
result<std::vector<std::string>, text_error> parse_keys(std::string_view bytes, std::size_t key_bytes_min,
                                                        std::size_t keys_max, text_warning const& warn = {});

struct found_secret {
  std::size_t line = 1;
  std::string value; // Empty if the file has only comments.
  // The first line as it stands, which the package took for the secret until 0.3. It is empty if that line is
  // `value`, a comment or a title.
  std::string former{};
};

// One secret. It may span lines, as the output of `openssl rand -base64 96` does.
result<found_secret, text_error> parse_secret(std::string_view bytes, text_warning const& warn = {});

// The same, except that a generated first line is the secret if only later lines are in doubt.
result<found_secret, text_error> parse_secret_or_first_line(std::string_view bytes, text_warning const& warn);

// One line. Quotes and leading spaces are part of the cookie, as they are for OTP.
result<found_secret, text_error> parse_cookie(std::string_view bytes);

// A .erlang.cookie, by the rules of check_cookie/2 in OTP's auth.erl. Spaces at both ends are part of the cookie.
result<found_secret, text_error> parse_otp_cookie(std::string_view bytes);

} // namespace remora::base
