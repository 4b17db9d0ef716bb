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
  for (auto const& form : test::saved_forms("the first of two lines\nthe second of two lines\n")) {
    CHECK(keys(form) == "the first of two lines|the second of two lines");
    CHECK(secret(form) == "the first of two lines\nthe second of two lines");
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

TEST_CASE("secret files: the first line is kept for older nodes, unless it is a comment or a title") {
  auto const filled = [](std::string const& layout) { return fmt::format(fmt::runtime(layout), word); };
  for (std::string const first : {"\"{0}\"", "{0} ", "\ufeff{0}", "{0} # new"})
    CHECK(base::parse_secret(filled(first + "\r\n"))->former == filled(first));
  CHECK(base::parse_secret(filled("{0}\n{0}\n"))->former == word);
  for (auto const* const layout : {"{0}\n", "{0}\n# new\n", "# new\n{0}\n{0}", "\ufeff#new\n{0}",
                                   "% a note\r{0}", "\n{0}\n{0}", "Production\n{0}", "a\n\x01{0}"})
    CHECK(base::parse_secret(filled(layout))->former.empty());
}

TEST_CASE("secret files: a generated first line outlasts a doubtful second, and nothing else does") {
  int warnings = 0;
  auto const parse = [&](std::string const& layout) {
    return base::parse_secret_or_first_line(fmt::format(fmt::runtime(layout), word),
                                            [&](auto const&) { ++warnings; });
  };
  for (auto const* const layout : {"{0}\nrotated in May.\n", "{0}\r\nSECRET={0}\r\n"})
    CHECK(parse(layout)->value == word);
  CHECK(warnings == 2);
  for (auto const* const layout : {"Production\nSECRET={0}", "#{0}\nSECRET={0}", "SECRET={0}\n{0}"})
    CHECK(!parse(layout));
}

TEST_CASE("secret files: a line in doubt is refused with its number, unless it is marked as literal") {
  for (auto const* const line :
       {";the key of the shop", "//the key of the shop", "%%rotated-2026-12-01", "%rotated-2026-12-01",
        "Membership key of the shop", "[membership-keys-prod]",
        "production_membership_key:", "-----------------", "-- the key of the shop",
        "REM the key of the shop", "<!--MembershipKeyOfTheShop-->"})
    for (auto const read : {keys, secret}) {
      CAPTURE(line);
      for (auto const& form : test::saved_forms(fmt::format("{}\n{}\n", line, word)))
        CHECK(read(form).starts_with("FILE line 1: this "));
      CHECK(read(fmt::format("# ours\n{}\n{}\n", word, line)).starts_with("FILE line 3: this "));
      CHECK(read(fmt::format("# literal\n{}\n{}\n", line, word)).starts_with(line));
    }
  for (auto const* const layout : {"KEY={}", "export REMORA_SHARED='{}'", "secret = \"{}\"",
                                   "membership_key: {}", "RELEASE_COOKIE={}==", "\u201c{}\u201d",
                                   "\u2018{}\u2019", ";the-key-of-the-shop", "//the key of the shop"})
    for (auto const read : {keys, secret, token, cookie}) {
      auto const line = fmt::format(fmt::runtime(layout), word);
      CAPTURE(line);
      auto const error = read("\n" + line + "\n");
      CHECK(error.starts_with("FILE line 2: "));
      CHECK(error.find(word) == std::string::npos);
      CHECK(keys("# literal\n" + line) == line);
    }
}

TEST_CASE("secret files: several passphrases keep their value, with a warning") {
  for (auto const& text : {"the first of two lines\nthe second of two lines"s,
                           "membership-key-production\n"s + word, "2026-12-01T10:00:00Z\n"s + word,
                           "ops@shop.example.com\n"s + word, word + " // new\nthe old passphrase"s}) {
    std::vector<std::size_t> warned;
    auto const warn = [&](base::text_error const& doubt) { warned.push_back(doubt.line); };
    CHECK(base::parse_keys(text, 16, 8, warn)->size() == 2);
    CHECK(base::parse_secret(text, warn)->value == text);
    CHECK(warned == std::vector<std::size_t>{1, 1});
  }
}

TEST_CASE("secret files: generated keys are never in doubt") {
  std::mt19937 random(1); // NOLINT(cert-msc32-c,cert-msc51-cpp): The test has to repeat.
  auto const generate = [&](std::string_view alphabet, std::size_t size) {
    std::string out(size, ' ');
    for (auto& c : out) c = alphabet[random() % alphabet.size()];
    return out;
  };
  auto const base64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"s;
  auto const warn = [](base::text_error const& doubt) { FAIL(doubt.cause); };
  for (std::size_t round = 0; round < 10'000; ++round) {
    for (auto const& alphabet : {"0123456789abcdef"s, base64, base64 + "!$&()*,-.:;<=>?@[]^_{|}~%"}) {
      std::vector const two{generate(alphabet, 32), "//" + generate(alphabet, 41) + "="};
      auto const text = two[0] + "\n" + two[1];
      CAPTURE(text);
      REQUIRE(base::parse_keys(text, 16, 8, warn).has_value());
      REQUIRE(*base::parse_keys(text, 16, 8) == two);
    }
    auto const wrapped = generate(base64, 64) + "\n" + generate(base64, 4);
    REQUIRE(base::parse_secret(wrapped, warn)->value == wrapped);
  }
}

TEST_CASE("secret files: passwords and passphrases keep their value") {
  for (auto const* const value :
       {"%generated-password", "we are 100 % sure of #1", "'tis a key of the 'ring'",
        "0123456789abcdef#0123,", "caf\xe9 in Latin-1 bytes"}) {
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
  CHECK(keys("# ours\n"s + word + "\nshort\n") ==
        "FILE line 3: the key is too short; it needs at least 16 characters");
  CHECK(
      token("# ours\ntwo words are not a token\n").starts_with("FILE line 2: the token has to be one word"));
  CHECK(cookie("one\n\ntwo\n") == "FILE line 3: there is more than one line; leave only the cookie");
  for (auto const read : {keys, secret, token, cookie}) {
    CHECK(read("\xff\xfe" + test::widened(word, 0, 1) + "x") ==
          "FILE line 1: invalid UTF-16; save the file as UTF-8");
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
