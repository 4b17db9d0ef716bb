// Files with secrets: a cookie, a key. What is asked of one is asked of the open file, so that it cannot be
// exchanged between the look and the reading: it is a regular file, of this user or root, and nobody else can
// read it. Links are followed, as OTP does with its cookie and as Kubernetes makes its secrets of them; what
// counts is the file at their end. A pipe or a device under that name is not waited for.
//
// Its group may read it too where only an administrator can have arranged that, as Kubernetes does under fsGroup.
//
// What was read on the way is wiped.
#pragma once

#include "base/secret_text.hpp"
#include "io/files.hpp"

namespace remora::io {

// `what` is what it should hold, in an error: "cookie". The error is a sentence, and never has a byte of it.
base::result<std::string, file_problem> read_secret_file(std::string const& path, std::string const& what,
                                                         std::size_t bytes_max);

std::string at_line(std::string const& path, base::text_error const& error); // "PATH line N: CAUSE"

// Reads a file that holds one secret, by base::parse_secret(). A file without one is an error.
base::result<base::found_secret, std::string> read_one_secret(std::string const& path,
                                                              std::string const& what);
// The secret of a multicast group.
base::result<std::string, std::string> read_discovery_secret(std::string const& path);

void wipe(std::string& secret); // and empties it

} // namespace remora::io
