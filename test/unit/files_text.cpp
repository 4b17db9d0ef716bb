// The text reader that all hand-written files go through.
#include "base/text_file.hpp"
#include "io/files.hpp"
#include "unit/folder.hpp"
#include "unit/saved_forms.hpp"

#include <doctest/doctest.h>

#include <string>

namespace files_text_test {

using namespace remora;
using namespace std::string_literals;

TEST_CASE("text: a byte order mark and every line end give the same text") {
  for (auto const& form : test::saved_forms("one\n\ntwo\n"))
    CHECK(*base::decode_text(form) == "one\n\ntwo\n");
  CHECK(*base::decode_text("\ufeffa\r\n\ufeffb") == "a\nb");
  CHECK(base::decode_text("")->empty());
}

TEST_CASE("text: Latin-1 and binary data pass through") {
  CHECK(*base::decode_text("# caf\xe9\r\n") == "# caf\xe9\n");
  auto const der = "\x30\x82\x01\r\n\x02\x01\0\x30\r"s;
  CHECK(*base::decode_text(der) == der);
}

TEST_CASE("text: a file is decoded on request, and UTF-16 and UTF-32 are refused") {
  test::folder const dir;
  CHECK(*io::read_text_file(dir.write("good", "a\r\nb"), 64) == "a\r\nb");
  CHECK(*io::read_text_file(dir.at("good"), 64, {.decodes = true}) == "a\nb");
  auto forms = test::wide_forms("a\r\nb");
  forms.emplace_back("\xff\xfe\x36\x04"); // A Cyrillic letter has no NUL byte.
  for (auto const& form : forms) {
    auto const read = io::read_text_file(dir.write("bad", form), 64, {.decodes = true});
    REQUIRE(read.has_error());
    CHECK(read.error().why == dir.at("bad") + " " + test::wide_refusal);
  }
}

TEST_CASE("text: blank lines are skipped but counted") {
  auto const lines = base::lines_of("a\n \u00a0\n\t b\u200b ");
  REQUIRE(lines.size() == 2);
  CHECK(lines[1].number == 3);
  CHECK(base::trim(lines[1].text) == "b");
}

} // namespace files_text_test
