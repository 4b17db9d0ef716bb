// The contents of key, secret, token and cookie files. Each parser takes the file's bytes and decodes them itself,
// because a file of random bytes is a valid key and must not be changed.
//
// In a text file, a line that starts with # is a comment. So is one that starts with % and has a space, since a
// generated password may start with % too, and one that starts with "; " or "// ".
//
// White space around a value is dropped. A value that is one word of at least
// 16 bytes may be quoted or followed by a comment; anything else may be a passphrase, and is taken as it is.
//
// Each of several values must be hex or base64 with a digit or padding, which keeps a title from becoming a key. A file's
// only value may be anything but an assignment, a comment or a text in curly quotes. The line `# literal` above a value lifts
// both rules.
#pragma once

#include "base/text_file.hpp"

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace remora::base {

// One key on each line. The list is empty if the file has only comments.
result<std::vector<std::string>, text_error> parse_keys(std::string_view bytes, std::size_t key_bytes_min,
                                                        std::size_t keys_max);

struct found_secret {
  std::size_t line = 1;
  std::string value; // Empty if the file has only comments.
};

// One secret. It may span lines, as the output of `openssl rand -base64 96` does.
result<found_secret, text_error> parse_secret(std::string_view bytes);

// One line. Quotes and leading spaces are part of the cookie, as they are for OTP.
result<found_secret, text_error> parse_cookie(std::string_view bytes);

// A .erlang.cookie, by the rules of check_cookie/2 in OTP's auth.erl. Spaces at both ends are part of the cookie.
result<found_secret, text_error> parse_otp_cookie(std::string_view bytes);

} // namespace remora::base
