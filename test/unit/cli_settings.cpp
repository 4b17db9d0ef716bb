// Each setting by each way: the command line, the TOML file, a request. What is wrong is told by the name that was written.
#include "cli/config_file.hpp"
#include "cli/reference.hpp"
#include "cli/run.hpp"
#include "cli/together.hpp"
#include "door/option_terms.hpp"
#include "support/frames.hpp"
#include "unit/checkout.hpp"

#include <CLI/CLI.hpp>
#include <doctest/doctest.h>
#include <fmt/format.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <unistd.h>

namespace cli_settings_test {

using namespace remora;
using namespace remora::test;

namespace {

// A value that no setting of this kind takes; empty: it takes every text.
std::string wrong_value(base::setting const& s) {
  if (std::holds_alternative<bool*>(s.at)) return "perhaps";
  bool const is_text =
      std::holds_alternative<std::string*>(s.at) || std::holds_alternative<std::vector<std::string>*>(s.at);
  return is_text && s.words.empty() ? "" : "no-such-value";
}

std::string parse(std::vector<std::string> arguments) {
  cli::settings s;
  std::string config;
  CLI::App app;
  cli::add_run_options(app, s, config);
  std::reverse(arguments.begin(), arguments.end());
  try {
    app.parse(arguments);
  } catch (CLI::ParseError const& e) {
    return e.what();
  }
  return "taken";
}

struct file {
  explicit file(std::string const& text)
      : path(std::filesystem::temp_directory_path() / fmt::format("remora-unit-{}.toml", ::getpid())) {
    std::ofstream(path) << text;
  }
  ~file() { std::filesystem::remove(path); }
  std::string read() const {
    cli::settings s;
    auto const done = cli::read_config(path.string(), s);
    return done ? "taken" : done.error();
  }
  std::filesystem::path path;
};

std::string in_file(cli::section const& in, std::string const& line) {
  return file(in.name.empty() ? line : fmt::format("[{}]\n{}", in.name, line)).read();
}

bool begins(std::string const& text, std::string const& start) { return text.starts_with(start); }

} // namespace

TEST_CASE(
    "settings: each is taken with its default, and refused by its name, on the command line and in a file") {
  cli::settings s;
  std::set<std::string> options;
  for (auto const& in : cli::sections_of(s))
    for (auto const& one : in.all) {
      auto const option = "--" + cli::option_name(in, one);
      auto const key = cli::file_name(in, one);
      CAPTURE(option);
      CHECK(options.insert(option).second);
      CHECK_FALSE(one.help.empty());
      CHECK(in_file(in, fmt::format("{} = {}\n", key, base::show_value(one))) == "taken");
      CHECK(in_file(in, key + " = {}\n").find(key + " must be ") != std::string::npos);
      if (base::is_flag(one)) {
        CHECK(parse({option}) == "taken");
        continue;
      }
      if (auto const wrong = wrong_value(one); !wrong.empty()) {
        CHECK(begins(parse({option, wrong}), option + " "));
        auto const said = in_file(in, fmt::format("{} = \"{}\"\n", key, wrong));
        CHECK(said.find(": " + key + " ") != std::string::npos);
      }
      if (one.fits.from == one.fits.to) continue;
      auto const above = fmt::format("{}", static_cast<std::int64_t>(one.fits.to) + 1);
      CHECK(begins(parse({option, above}), fmt::format("{} {} is out of range", option, above)));
      CHECK(in_file(in, fmt::format("{} = {}\n", key, above)).find(key + " " + above + " is out of range") !=
            std::string::npos);
    }
  CHECK(options.size() > 60);
}

TEST_CASE("settings: a request takes the same, times in milliseconds, and refuses by the key") {
  door::given const given;
  auto const check = [&](auto settings) {
    for (auto const& one : settings_of(settings)) {
      CAPTURE(one.key);
      auto const refused =
          door::read_options(*t(fmt::format("#{{{} => {{}}}}", one.key)), settings_of(settings), given);
      REQUIRE(refused.has_value());
      CHECK(refused->key == one.key);
      if (one.fits.from == one.fits.to || one.confidential) continue;
      bool const is_time = std::holds_alternative<base::duration*>(one.at);
      auto const above = (static_cast<std::int64_t>(one.fits.to) + 1) * (is_time ? 1'000 : 1);
      auto const range =
          door::read_options(*t(fmt::format("#{{{} => {}}}", one.key, above)), settings_of(settings), given);
      REQUIRE(range.has_value());
      CHECK(begins(range->text, fmt::format("{} is out of range", above)));
    }
  };
  check(hosts::discovery_settings());
  check(hosts::membership_settings());
  check(hosts::election_settings());
}

namespace {

using texts = std::vector<std::string>;

// What `remora run` makes of them: why it does not start, or what it warns of.
struct start {
  explicit start(std::vector<std::string> arguments) {
    cli::settings s;
    std::string path;
    CLI::App app;
    cli::add_run_options(app, s, path);
    std::reverse(arguments.begin(), arguments.end());
    app.parse(arguments);
    if (auto const options = cli::to_runtime_options(s))
      warnings = cli::find_futile(s, *options);
    else
      refusal = options.error();
  }
  std::string refusal;
  texts warnings;
};

} // namespace

TEST_CASE("settings: what a core refuses is told as it was written") {
  auto const refused = [](std::string const& option, std::string const& value) {
    return begins(start({"--name", "a@127.0.0.1", option, value}).refusal, option + ": ");
  };
  CHECK(refused("--election-timeout-min", "0.1"));
  CHECK(refused("--voters", "x"));
  CHECK(refused("--membership-probe-timeout", "3"));
}

TEST_CASE("settings: those that contradict each other are refused") {
  auto const says = [](std::vector<std::string> more, std::string const& what) {
    more.insert(more.begin(), {"--name", "a@127.0.0.1", "--state-dir", "/nowhere"});
    auto const said = start(more).refusal;
    CAPTURE(said);
    CHECK(said.find(what) != std::string::npos);
  };
  says({"--app-node", "a@127.0.0.1"}, "--app-node: a@127.0.0.1 is this node");
  says({"--voters", "a@127.0.0.1,b@h", "--election-observer"}, "--election-observer forbids it to vote");
  says({"--hidden", "--voters", "a@127.0.0.1"}, "--hidden cannot be combined with --voters");
  says({"--hidden", "--membership"}, "--hidden cannot be combined with --membership");
}

TEST_CASE("settings: what can never have an effect is a warning that names the setting") {
  auto const warns = [](std::vector<std::string> more, texts const& of) {
    more.insert(more.begin(), {"--name", "a@10.0.0.7"});
    auto const s = start(more);
    CHECK(s.refusal.empty());
    REQUIRE(s.warnings.size() == of.size());
    for (std::size_t i = 0; i < of.size(); ++i) {
      CAPTURE(s.warnings[i]);
      CHECK(s.warnings[i].find(of[i]) != std::string::npos);
    }
  };
  warns({}, {});
  warns({"--discover", "local-epmd", "--membership", "--membership-interval", "0.5"}, {});
  warns({"--kubernetes-server", "https://k", "--discover-interface", "eth0", "--discover-allow-user", "0"},
        {"--kubernetes-server has no effect", "--discover-interface has", "--discover-allow-user has"});
  warns({"--discover-allow-user", "0", "--lifeline", "stdin"}, {}); // The VM gives the sources later.
  warns({"--no-epmd", "--port", "4370", "--epmd-port", "4369"}, {"--epmd-port has no effect with --no-epmd"});
  warns({"--no-epmd", "--port", "4370", "--discover", "local-epmd"},
        {"--discover: epmd this host needs epmd"});
  warns({"--membership-interval", "0.5", "--membership-port", "4370"},
        {"--membership-interval has no effect"});
  warns({"--membership-interval", "0.5", "--lifeline", "stdin"},
        {}); // whoever started it may want membership later
  warns({"--discover", "nodes:b@h,a@10.0.0.7", "--discover-allow", "c@*"},
        {"--discover-allow excludes the listed node b@h"});
  warns({"--discover", "nodes:a@10.0.0.7"}, {"lists no node but this one"});
  warns({"--discover", "nodes:b@h", "--discover-side", "app"},
        {"--discover-side connects the application's VM"});
  warns({"--state-dir", "/nowhere", "--voters", "b@h"}, {"--voters does not include this node, a@10.0.0.7"});
  warns({"--state-dir", "/nowhere", "--voters", "b@h,a@10.0.0.7"}, {"--voters does not connect nodes"});
  warns({"--state-dir", "/nowhere", "--bootstrap-expect", "3"},
        {"--bootstrap-expect does not connect nodes"});
  warns({"--membership", "--membership-address", "127.0.0.1"},
        {"--membership-address is a loopback address"});
  warns({"--membership", "--membership-address", "192.0.2.1"},
        {"--membership-address is 192.0.2.1, which is not"});
}

TEST_CASE("settings: the example configuration and the manual are what the program says") {
  auto const text_of = [](std::string const& name) {
    std::ifstream in(std::string(checkout) + "/" + name);
    std::stringstream out;
    out << in.rdbuf();
    return out.str();
  };
  CHECK_MESSAGE(text_of("priv/remora.toml") == cli::example_file(), "make reference");
  CHECK_MESSAGE(text_of("cnode/package/remora.1").find(cli::manual_options()) != std::string::npos,
                "make reference");
}

} // namespace cli_settings_test
