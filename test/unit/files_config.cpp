// The configuration file in the forms that people save, its limits, and durations with units.
#include "cli/config_file.hpp"
#include "unit/folder.hpp"
#include "unit/saved_forms.hpp"

#include <doctest/doctest.h>

#include <chrono>
#include <string>

namespace files_config_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

cli::settings accepted(std::string const& text) {
  test::folder const dir;
  cli::settings read;
  auto const done = cli::read_config(dir.write("node.toml", text), read);
  REQUIRE_MESSAGE(done.has_value(), done.error());
  return read;
}

std::string refusal(std::string const& text) {
  test::folder const dir;
  cli::settings read;
  auto const done = cli::read_config(dir.write("node.toml", text), read);
  return done ? "accepted" : done.error();
}

std::string repeated(std::string const& part, std::size_t times) {
  std::string out;
  for (std::size_t i = 0; i < times; ++i) out += part;
  return out;
}

} // namespace

TEST_CASE("config: every saved form gives the settings of the clean file") {
  for (auto const& form : test::saved_forms("# ours\nname = \"a@h\"\nport = 9100\n")) {
    CHECK(accepted(form).name == "a@h");
    CHECK(accepted(form).node.port == 9'100);
  }
}

TEST_CASE("config: a common mistake is reported with its line and cause") {
  CHECK(refusal("port = 1\n\n# caf\xe9\n")
            .ends_with("node.toml line 3: invalid UTF-8; save the file as UTF-8"));
  for (auto const& form : test::wide_forms("port = 1\n"))
    CHECK(refusal(form).ends_with("node.toml " + test::wide_refusal));
  CHECK(refusal("\n% ours\n").ends_with("(line 2); comments start with #"));
  CHECK(refusal("net-setuptime = 5s\n").ends_with("(line 1); put a duration with a unit in quotes"));
  CHECK(refusal("name = \u201ca@h\u201d\n").ends_with("(line 1); use straight quotes"));
}

TEST_CASE("config: size and nesting are limited") {
  CHECK(refusal(std::string((1U << 20U) + 1, '\n')).ends_with("is larger than 1048576 bytes"));
  auto const dotted = repeated("a.", 100'000) + "a";
  for (auto const& deep : {dotted + " = 1", "[" + dotted + "]", "[[" + dotted + "]]",
                           repeated("'a' . ", 100'000), R"(x = {y = """"\"""", )" + dotted + " = 1}",
                           "x = " + repeated("[", 100'000), "x = " + repeated("{a=", 100'000)})
    CHECK(refusal("# it's ours\n" + deep).ends_with("node.toml line 2: nested more than 16 levels deep"));
  auto const dots = repeated(".[", 40);
  CHECK(accepted("# " + dots + "\nname = \"\\\"" + dots + "\"\nsname = '''\n" + dots + "'''\n").sname ==
        dots);
}

TEST_CASE("config: a duration may have a unit") {
  auto const setup_time = [](std::string const& value) {
    return accepted("net-setuptime = " + value).node.net_setup_time;
  };
  CHECK(setup_time("5") == 5s);
  CHECK(setup_time("'5s'") == 5s);
  CHECK(setup_time("'1ms'") == 1ms);
  CHECK(setup_time("'200 ms'") == 200ms);
  CHECK(setup_time("'1.5 Seconds'") == 1'500ms);
  CHECK(setup_time("'1m30s'") == 90s);
  CHECK(accepted("net-ticktime = '2m'").node.net_tick_time == 120);
  CHECK(accepted("busy-wait = '0.05ms'").busy_wait == 50);
  for (std::string const bad : {"", "s", "5", "-5s", "5 parsecs", "1,5s", "1.2.3s", "1m30", "1M", "nans"})
    CHECK(refusal("net-setuptime = '" + bad + "'").ends_with(R"(such as "5s" or "200ms")"));
  CHECK(refusal("net-setuptime = '1h'").ends_with("net-setuptime 1h is out of range; 0.001 to 120 s"));
  CHECK(refusal("net-ticktime = '4500ms'").ends_with("4500ms must be a whole number of s"));
}

TEST_CASE("config: a bare number that looks like milliseconds stays seconds, with a warning") {
  auto const read = accepted("[membership]\ninterval = 1000\n");
  CHECK(read.node.membership.core.interval == 1'000s);
  CHECK(
      read.warnings.at("membership-interval")
          .ends_with(
              R"(line 2: interval 1000 means 1000 seconds; write "1000ms" for milliseconds, or "1000s" to confirm)"));
  CHECK(accepted("net-ticktime = 60000").warnings.size() == 1);
  CHECK(accepted("net-ticktime = 600\ndrain-timeout = 120\nmembership.interval = '1000s'").warnings.empty());
  CHECK(refusal("net-setuptime = 7000").ends_with(R"(write "7000ms" for milliseconds)"));
}

} // namespace files_config_test
