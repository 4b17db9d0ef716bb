#include "io/cookie.hpp"

#include "io/clock.hpp"
#include "io/secret_file.hpp"

#include <boost/algorithm/hex.hpp>
#include <fmt/format.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fcntl.h>
#include <iterator>
#include <optional>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

namespace remora::io {

namespace {

using cookie_found = base::result<std::string, std::string>;

constexpr std::size_t cookie_bytes_max = 255; // OTP makes an atom of it
constexpr std::size_t cookie_file_bytes_max = 64U << 10U;
constexpr std::size_t created_chars = 20;

cookie_found no_cookie(std::string why) { return {boost::system::in_place_error, std::move(why)}; }

cookie_found check_size(std::string text, std::string const& source) {
  if (text.empty()) return no_cookie(fmt::format("the cookie in {} is empty; write one into it", source));
  if (text.size() > cookie_bytes_max)
    return no_cookie(fmt::format("the cookie in {} has {} characters; at most {} are allowed", source,
                                 text.size(), cookie_bytes_max));
  return {boost::system::in_place_value, std::move(text)};
}

cookie_found check_text(std::string text, std::string const& source) {
  while (!text.empty() && (text.back() == '\n' || text.back() == '\r' || text.back() == ' ')) text.pop_back();
  if (text.find('\n') != std::string::npos)
    return no_cookie(fmt::format("the cookie in {} has more than one line; leave only the cookie", source));
  return check_size(std::move(text), source);
}

// VMs read a .erlang.cookie too, and must find the same cookie in it.
cookie_found cookie_in_file(std::string& bytes, std::string const& path) {
  bool const is_otp_file = path.substr(path.rfind('/') + 1) == ".erlang.cookie";
  auto cookie = is_otp_file ? base::parse_otp_cookie(bytes) : base::parse_cookie(bytes);
  wipe(bytes);
  if (!cookie)
    return no_cookie(
        fmt::format("the cookie file {} line {}: {}", path, cookie.error().line, cookie.error().cause));
  return check_size(std::move(cookie->value), path);
}

// Nothing: there is no such file.
std::optional<cookie_found> read_file_if_there(std::string const& path) {
  auto text = read_secret_file(path, "cookie", cookie_file_bytes_max);
  if (text) return cookie_in_file(*text, path);
  using kind = file_problem::kind;
  switch (text.error().what) {
  case kind::missing: return std::nullopt;
  case kind::too_large:
  case kind::unreadable: return no_cookie(fmt::format("the cookie file: {}", text.error().why));
  case kind::refused: break;
  }
  return no_cookie(text.error().why);
}

cookie_found read_file(std::string const& path) {
  auto cookie = read_file_if_there(path);
  if (!cookie) return no_cookie(fmt::format("cannot read the cookie file {}: there is none", path));
  return std::move(*cookie);
}

std::string random_cookie() {
  std::string out;
  for (std::size_t i = 0; i < created_chars; ++i) out.push_back(static_cast<char>('A' + io::entropy() % 26));
  return out;
}

// Exclusive and 0400 from the first moment on: two programs that start at once end with one cookie.
cookie_found create_file(std::string const& path) {
  int const fd = ::open(path.c_str(), O_CREAT | O_EXCL | O_NOFOLLOW | O_WRONLY | O_CLOEXEC, S_IRUSR);
  if (fd < 0 && errno == EEXIST) return read_file(path);
  if (fd < 0)
    return no_cookie(fmt::format(
        "there is no cookie and {} cannot be created: {}; give one with --cookie-file or REMORA_COOKIE", path,
        std::strerror(errno)));
  auto const cookie = random_cookie();
  auto const written = ::write(fd, cookie.data(), cookie.size());
  int const problem = errno;
  ::close(fd);
  if (written != static_cast<ssize_t>(cookie.size())) {
    ::unlink(path.c_str());
    return no_cookie(fmt::format("cannot write the new cookie file {}: {}", path, std::strerror(problem)));
  }
  return {boost::system::in_place_value, cookie};
}

} // namespace

namespace {

constexpr std::string_view line_source = "the first line of standard input";

cookie_found line_failed(std::string_view what) {
  return no_cookie(
      fmt::format("the cookie is to be {}, but {}; write the cookie and a newline", line_source, what));
}

bool is_hex_line(std::string const& line) { return line.starts_with('\0'); }

cookie_found cookie_in_line(std::string line) {
  if (!is_hex_line(line)) return check_text(std::move(line), std::string(line_source));
  std::string cookie;
  try {
    boost::algorithm::unhex(line.begin() + 1, line.end(), std::back_inserter(cookie));
  } catch (boost::algorithm::hex_decode_error const&) {
    return line_failed("it starts with a NUL byte and is not hexadecimal");
  }
  return check_size(std::move(cookie), std::string(line_source));
}

} // namespace

// Byte by byte: what is read beyond the line could not be given back.
cookie_found read_cookie_line(int descriptor, std::chrono::milliseconds limit) {
  auto const until = now() + limit;
  std::string text;
  while (true) {
    auto const left = std::chrono::ceil<std::chrono::milliseconds>(until - now());
    if (left.count() <= 0)
      return line_failed(
          fmt::format("no whole line came within {:g} s", std::chrono::duration<double>(limit).count()));
    pollfd wanted{.fd = descriptor, .events = POLLIN, .revents = 0};
    int const ready = ::poll(&wanted, 1, static_cast<int>(left.count()));
    if (ready == 0 || (ready < 0 && errno == EINTR)) continue;
    char c = 0;
    auto const count = ready < 0 ? ready : ::read(descriptor, &c, 1);
    if (count < 0 && (errno == EINTR || errno == EAGAIN || errno == EWOULDBLOCK)) continue;
    if (count < 0) return line_failed(fmt::format("it cannot be read ({})", std::strerror(errno)));
    if (count == 0 && text.empty()) return line_failed("it ended without one");
    if (count == 0) return line_failed("it ended before the end of that line");
    if (c == '\n') return cookie_in_line(std::move(text));
    text.push_back(c);
    // The extra byte is for a carriage return, or for the NUL byte before hexadecimal digits.
    if (text.size() > cookie_bytes_max * (is_hex_line(text) ? 2 : 1) + 1)
      return no_cookie(fmt::format("the cookie in {} has more than {} characters; at most {} are allowed",
                                   line_source, cookie_bytes_max, cookie_bytes_max));
  }
}

cookie_found find_cookie(std::string const& cookie_file) {
  if (cookie_file == cookie_from_stdin) return read_cookie_line(STDIN_FILENO);
  if (!cookie_file.empty()) return read_file(cookie_file);
  if (char const* const value = std::getenv("REMORA_COOKIE")) return check_text(value, "REMORA_COOKIE");
  char const* const home = std::getenv("HOME");
  char const* const xdg = std::getenv("XDG_CONFIG_HOME");
  std::string const in_home = home != nullptr ? fmt::format("{}/.erlang.cookie", home) : "";
  std::string const in_xdg = xdg != nullptr && *xdg != '\0' ? fmt::format("{}/erlang/.erlang.cookie", xdg)
                             : home != nullptr ? fmt::format("{}/.config/erlang/.erlang.cookie", home)
                                               : "";
  for (auto const& path : {in_home, in_xdg}) {
    auto cookie = path.empty() ? std::nullopt : read_file_if_there(path);
    if (cookie) return std::move(*cookie);
  }
  if (!in_home.empty()) return create_file(in_home);
  if (!in_xdg.empty()) return create_file(in_xdg);
  return no_cookie(
      "there is no cookie: neither HOME nor XDG_CONFIG_HOME is set; give one with --cookie-file or "
      "REMORA_COOKIE");
}

} // namespace remora::io
