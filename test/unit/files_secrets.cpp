// Key, secret, token and cookie files in the forms that people save.
#include "io/cookie.hpp"
#include "io/datagrams.hpp"
#include "io/secret_file.hpp"
#include "io/web.hpp"
#include "unit/folder.hpp"
#include "unit/saved_forms.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <random>
#include <string>
#include <unistd.h>

namespace files_secrets_test {

using namespace remora;
using namespace std::string_literals;

namespace {

constexpr char const* word = "0123456789abcdef0123456789abcdef";

// Each reader returns the value, or the error with FILE for the path.
template <class Read>
std::string read_as(std::string const& name, std::string const& bytes, Read read) {
  test::folder const dir;
  auto const path = dir.write(name, bytes);
  auto const found = read(path);
  if (found) return *found;
  return "FILE" + found.error().substr(found.error().find(path) + path.size());
}

std::string keys(std::string const& bytes) {
  return read_as("keys", bytes, [](auto const& path) -> base::result<std::string, std::string> {
    auto const found = io::read_keys(path);
    if (!found) return {boost::system::in_place_error, found.error()};
    return {boost::system::in_place_value, fmt::format("{}", fmt::join(*found, "|"))};
  });
}
std::string secret(std::string const& bytes) {
  return read_as("secret", bytes, [](auto const& path) { return io::read_discovery_secret(path); });
}
std::string token(std::string const& bytes) { return read_as("token", bytes, io::read_access_token); }
std::string cookie(std::string const& bytes) { return read_as("cookie", bytes, io::find_cookie); }
std::string otp_cookie(std::string const& bytes) { return read_as(".erlang.cookie", bytes, io::find_cookie); }

} // namespace

TEST_CASE("secret files: every saved form gives the value of the clean file") {
  for (auto const* const layout : {"{}", "{}\n", "\n{} \t\n\n", "# the key of production\n{}\n",
                                   "%% the key of production\n{}\n  # rotated in May, by ops\n"})
    for (auto const& form : test::saved_forms(fmt::format(fmt::runtime(layout), word)))
      for (auto const read : {keys, secret, token, cookie}) CHECK(read(form) == word);
  for (auto const* const layout : {"  {}\n", "\"{}\" \r\n", "'{}'", "{} # new\n", "{}\t% new\n", "{}\u00a0\n",
                                   "% Schl\xfcssel der Produktion\n{}\n"})
    for (auto const read : {keys, secret, token})
      CHECK(read(fmt::format(fmt::runtime(layout), word)) == word);
  for (auto const& form : test::saved_forms(word + "\n"s + word + "==\n")) {
    CHECK(keys(form) == word + "|"s + word + "==");
    CHECK(secret(form) == word + "\n"s + word + "==");
  }
}

TEST_CASE("secret files: a comment is never the secret") {
  for (auto const* const comment : {"# membership key of production\n", "% membership key of production\n",
                                    "; membership key of production\n", "// membership key of production\n"})
    for (auto const& form : test::saved_forms(comment)) {
      CHECK(keys(form) == "FILE; write one key per line");
      CHECK(secret(form).starts_with("FILE is empty"));
      CHECK(token(form).starts_with("FILE is empty"));
      CHECK(cookie(form).starts_with("FILE is empty"));
    }
}

TEST_CASE("secret files: each of several values is hex or base64, unless it is marked as literal") {
  for (std::string const line : {"Membership key of the shop", "[membership-keys-prod]",
                                 ";the_key_of_the_shop", "2026-12-01T10:00:00Z", "KEY=0123456789abcdef",
                                 "url-safe_base64_0123", "================", "////////////////",
                                 "//productionkeys", "ProductionClusterKeys", "MembershipKeyFile="}) {
    CAPTURE(line);
    for (auto const read : {keys, secret}) {
      for (auto const& form : test::saved_forms(line + "\n" + word))
        CHECK(read(form).starts_with("FILE line 1: each of several lines must be hex or base64"));
      CHECK(read("# literal\n" + line + "\n" + word).starts_with(line));
    }
    CHECK(keys(fmt::format("# literal\n{}\n{}\n", word, line)).starts_with("FILE line 3: each of"));
    CHECK(keys(fmt::format("{}\n# literal\n{}\n", word, line)) == word + "|"s + line);
  }
  CHECK(keys(fmt::format("'{0}' # new\n//{0}+=\n", word)) == fmt::format("{0}|//{0}+=", word));
  CHECK(keys("OnlyLettersAndPaddingA==\n"s + word) == "OnlyLettersAndPaddingA==|"s + word);
}

TEST_CASE("secret files: one mark above a secret covers all its lines, and keeps its value") {
  for (auto const& lines :
       {word + "\nthe second line"s, word + "\n====="s, fmt::format("{0}\n{0} # old", word)}) {
    auto const error = secret("# ours\n" + lines);
    CHECK(error.starts_with("FILE line 3: each of"));
    CHECK(error.ends_with("if all lines together are the secret, put the line `# literal` above line 2"));
    CHECK(secret("# ours\n# literal\n" + lines + "\n") == lines);
  }
  CHECK(secret(word + "\n# literal\nthe second line"s).ends_with("above line 1"));
}

TEST_CASE("secret files: only a wrapped secret may begin a line with a slash") {
  CHECK(secret(word + "\n//2026\n"s).starts_with("FILE line 2: only wrapped base64"));
  auto const wrapped = "/" + std::string(63, '7') + "\n+old";
  CHECK(secret(wrapped + "\n") == wrapped);
}

TEST_CASE("secret files: an only value is no assignment, comment or text in curly quotes, unless marked") {
  for (auto const* const layout :
       {"KEY={}", "export REMORA_SHARED='{}'", "secret = \"{}\"", "membership_key: {}", "secret-key: {}",
        ";put {} here", "RELEASE_COOKIE={}==", "\u201c{}\u201d", "\u2018{}\u2019"})
    for (auto const read : {keys, secret, token, cookie}) {
      auto const line = fmt::format(fmt::runtime(layout), word);
      CAPTURE(line);
      auto const error = read("\n" + line + "\n");
      CHECK(error.starts_with("FILE line 2: "));
      CHECK(error.find(word) == std::string::npos);
      CHECK(keys("# literal\n" + line) == line);
    }
}

TEST_CASE("secret files: passwords and passphrases keep their value") {
  for (auto const* const value :
       {"%generated-password", "we are 100 % sure of #1", "'tis a key of the 'ring'",
        "0123456789abcdef#0123,", "caf\xe9 in Latin-1 bytes",
        "OnlyLettersAndPaddingA==", "ab=0123456789abcdef", "user:0123456789abcdef"}) {
    CHECK(keys(value + "\n"s) == value);
    CHECK(secret(value + "\n"s) == value);
  }
  for (auto const read : {secret, token, cookie})
    CHECK(read("#generated-password\n") == "#generated-password");
  CHECK(cookie(" \"quoted\"\n") == " \"quoted\"");
}

TEST_CASE("secret files: random bytes keep their value") {
  std::mt19937 random(1); // NOLINT(cert-msc32-c,cert-msc51-cpp): The test has to repeat.
  std::array const starts{""s, "\xff\xfe"s, "\xfe\xff"s, "% "s, "\r"s, " "s, "\0"s};
  for (std::size_t round = 0; round < 7'000; ++round) {
    auto bytes = starts.at(round % starts.size()) + "\x01";
    while (bytes.size() < 32) bytes += static_cast<char>(random());
    if (bytes.ends_with('\n') || bytes.ends_with('\r') || bytes.ends_with(' ')) continue;
    REQUIRE(base::parse_secret(bytes)->value == bytes);
    if (bytes.find('\n') == std::string::npos) REQUIRE(*base::parse_keys(bytes, 16, 8) == std::vector{bytes});
  }
}

TEST_CASE("secret files: an error has the file, the line and the cause") {
  CHECK(keys("# ours\n"s + word + "\n0123\n") ==
        "FILE line 3: the key is too short; it needs at least 16 characters");
  CHECK(
      token("# ours\ntwo words are not a token\n").starts_with("FILE line 2: the token has to be one word"));
  CHECK(cookie("one\n\ntwo\n") == "FILE line 3: there is more than one line; leave only the cookie");
  for (auto const read : {keys, secret, token, cookie}) {
    for (auto const& form : test::wide_forms(word)) CHECK(read(form) == "FILE " + test::wide_refusal);
    CHECK(read("\xff\xfe") == "FILE " + test::wide_refusal);
    CHECK(read("\x1b[32m# our key\x1b[0m\n"s + word).starts_with("FILE line 1: there is a terminal escape"));
    CHECK(read("# our key\0\n"s + word) == "FILE line 1: the line ends with a NUL byte; remove it");
    CHECK(read(std::string(65'537, 'x')) == "FILE is larger than 65536 bytes");
  }
}

TEST_CASE("secret files: .erlang.cookie follows OTP") {
  CHECK(otp_cookie(" two words \r\n \n") == " two words ");
  CHECK(otp_cookie("# comment") == "# comment");
  CHECK(otp_cookie("\ufeffsecret").starts_with("FILE line 1: OTP does not accept a byte order mark"));
  CHECK(otp_cookie("secret\t\n").starts_with("FILE line 1: OTP does not accept a character"));
  CHECK(otp_cookie("# ours\nsecret\n").starts_with("FILE line 2: OTP does not accept more than one line"));
}

// Only root can make the files that the kubelet makes.
TEST_CASE("secret files: root may share one with a group of this process" * doctest::skip(::geteuid() != 0)) {
  constexpr ::gid_t fs_group = 65'532;
  test::folder const dir;
  auto const accepted = [&](::mode_t mode, ::gid_t group) {
    REQUIRE(::chown(dir.write("key", word, mode).c_str(), 0, group) == 0);
    auto const before = ::getegid();
    REQUIRE(::setegid(fs_group) == 0);
    bool const read = io::read_secret_file(dir.at("key"), "key", 64).has_value();
    REQUIRE(::setegid(before) == 0);
    return read;
  };
  CHECK(accepted(0440, fs_group));
  CHECK_FALSE(accepted(0440, fs_group - 1));
  CHECK_FALSE(accepted(0440, 0));
  CHECK_FALSE(accepted(0460, fs_group));
  CHECK_FALSE(accepted(0444, fs_group));
}

} // namespace files_secrets_test
