#include "io/files.hpp"

#include "base/text_file.hpp"
#include "io/descriptor.hpp"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include <cerrno>
#include <cstring>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace remora::io {

namespace {

constexpr std::size_t step = 16U << 10U; // is read at once

using text_found = base::result<std::string, file_problem>;

text_found no_text(file_problem::kind what, std::string why) {
  return {boost::system::in_place_error, file_problem{.what = what, .why = std::move(why)}};
}

text_found cannot_read(file_problem::kind what, std::string const& path, std::string const& cause) {
  return {boost::system::in_place_error,
          file_problem{.what = what, .why = fmt::format("cannot read {}: {}", path, cause), .cause = cause}};
}

} // namespace

text_found read_text_file(std::string const& path, std::size_t bytes_max, reading const& how) {
  using kind = file_problem::kind;
  // A pipe does not wait, and a terminal does not become ours.
  descriptor const file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
  if (file.number < 0) {
    bool const missing = errno == ENOENT || errno == ENOTDIR;
    return cannot_read(missing ? kind::missing : kind::unreadable, path, std::strerror(errno));
  }
  struct stat info {};
  if (::fstat(file.number, &info) != 0 || !S_ISREG(info.st_mode))
    return cannot_read(kind::unreadable, path, "it is not a regular file");
  if (auto refused = how.check ? how.check(info) : std::string(); !refused.empty())
    return no_text(kind::refused, std::move(refused));
  std::string text;
  // A text that grows leaves what it had behind: one that is to be wiped has all its room from the start.
  if (how.wipes) text.reserve(bytes_max + step);
  auto const give_up = [&](text_found problem) {
    if (how.wipes) OPENSSL_cleanse(text.data(), text.size());
    return problem;
  };
  while (text.size() <= bytes_max) {
    auto const had = text.size();
    text.resize(had + step);
    auto const count = ::read(file.number, text.data() + had, step);
    if (count < 0) return give_up(cannot_read(kind::unreadable, path, std::strerror(errno)));
    text.resize(had + static_cast<std::size_t>(count));
    if (count > 0) continue;
    if (!how.decodes) return {boost::system::in_place_value, std::move(text)};
    auto decoded = base::decode_text(text);
    if (!decoded)
      return give_up(no_text(kind::unreadable, fmt::format("{} line {}: {}", path, decoded.error().line,
                                                           decoded.error().cause)));
    if (how.wipes) OPENSSL_cleanse(text.data(), text.size());
    return {boost::system::in_place_value, std::move(*decoded)};
  }
  return give_up(no_text(kind::too_large, fmt::format("{} is larger than {} bytes", path, bytes_max)));
}

} // namespace remora::io
