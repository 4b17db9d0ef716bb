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

TEST_CASE("text: every encoding and line end gives the same text") {
  for (auto const& form : test::saved_forms("one\n\ntwo\n"))
    CHECK(*base::decode_text(form) == "one\n\ntwo\n");
  CHECK(*base::decode_text("\xff\xfe\xe9\0\x3d\xd8\x00\xde"s) == "\u00e9\U0001f600");
  CHECK(*base::decode_text("\ufeffa\r\n\ufeffb") == "a\nb");
  CHECK(base::decode_text("")->empty());
}

TEST_CASE("text: Latin-1 and binary data pass through") {
  CHECK(*base::decode_text("# caf\xe9\r\n") == "# caf\xe9\n");
  auto const der = "\x30\x82\x01\r\n\x02\x01\0\x30\r"s;
  CHECK(*base::decode_text(der) == der);
}

TEST_CASE("text: a file is decoded on request, and broken UTF-16 is reported with its line") {
  test::folder const dir;
  auto const bytes = "\xff\xfe" + test::widened("a\r\nb", 0, 1);
  CHECK(*io::read_text_file(dir.write("good", bytes), 64) == bytes);
  CHECK(*io::read_text_file(dir.at("good"), 64, {.decodes = true}) == "a\nb");
  for (auto const& tail : {"c"s, "\x00\xd8"s, "\x00\xdc"s, "\x00\xd8x\0"s, "\0\0"s}) {
    auto const read = io::read_text_file(dir.write("bad", bytes + tail), 64, {.decodes = true});
    REQUIRE(read.has_error());
    CHECK(read.error().why == dir.at("bad") + " line 2: invalid UTF-16; save the file as UTF-8");
  }
}

TEST_CASE("text: blank lines are skipped but counted") {
  auto const lines = base::lines_of("a\n \u00a0\n\t b\u200b ");
  REQUIRE(lines.size() == 2);
  CHECK(lines[1].number == 3);
  CHECK(base::trim(lines[1].text) == "b");
}

} // namespace files_text_test
