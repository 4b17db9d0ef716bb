#include "cli/run.hpp"

#include "cli/config_file.hpp"
#include "cli/exit_code.hpp"
#include "cli/log.hpp"
#include "cli/output.hpp"
#include "cli/together.hpp"
#include "io/process.hpp"

#include <CLI/CLI.hpp>
#include <fmt/format.h>

#include <sstream>
#include <string_view>

namespace remora::cli {

namespace {

int exit_code_of(run_status status) {
  switch (status) {
  case run_status::left: return exit_ok;
  case run_status::bad_name:
  case run_status::no_cookie: return exit_usage;
  case run_status::name_taken: return exit_name_taken;
  case run_status::no_epmd: return exit_no_epmd;
  case run_status::address_in_use: return exit_address_in_use;
  case run_status::bad_address: return exit_address;
  case run_status::bad_membership:
  case run_status::bad_election:
  case run_status::bad_metrics:
  case run_status::bad_tls:
  case run_status::bad_lifeline:
  case run_status::bad_discovery: return exit_usage;
  case run_status::failed: return exit_failed;
  }
  return exit_failed;
}

// A mistake in the command line is told as the command line asks for: whoever reads the log reads this too.
void refuse(int argc, char const* const* argv, std::string const& what) {
  constexpr std::string_view option = "--log-format";
  for (int i = 1; i < argc; ++i) {
    std::string_view const argument = argv[i];
    auto form = i + 1 < argc && argument == option ? std::string_view(argv[i + 1]) : std::string_view();
    if (argument.starts_with("--log-format=")) form = argument.substr(option.size() + 1);
    if (form == "json" || form == "term")
      return open_log({.format = std::string(form)}), complain(what), close_log();
  }
  complain(what);
}

// A setting as an option of the command line. What is wrong with its value is told by the name that was written.
void add_setting(CLI::App& app, section const& in, base::setting const& one, settings& into) {
  auto const option = "--" + option_name(in, one);
  auto const help = base::describe(one);
  auto const take = [in = section{in.name, in.prefix, {}}, one, option, &into](base::written const& value) {
    if (auto const problem = apply_setting(into, in, one, value, option))
      throw CLI::ValidationError(*problem);
  };
  if (base::is_flag(one)) {
    app.add_flag_function(
        option, [take](std::int64_t count) { take(count > 0); }, help);
  } else if (std::holds_alternative<std::vector<std::string>*>(one.at)) {
    app.add_option_function<std::vector<std::string>>(option, take, help)
        ->expected(1)
        ->take_all()
        ->type_name(base::value_name(one));
  } else {
    auto const take_text = [take, one](std::string const& text) { take(base::as_written(one, text)); };
    app.add_option_function<std::string>(option, take_text, help)->type_name(base::value_name(one));
  }
}

} // namespace

void add_run_options(CLI::App& app, settings& s, std::string& config) {
  for (auto const& in : sections_of(s))
    for (auto const& one : in.all) add_setting(app, in, one, s);
  app.add_option("--config", config, "TOML configuration file; flags override it")->type_name("PATH");
  app.footer("A time is a number of seconds, or has a unit: 200ms, 5s, 2m, 1h.\nSources of --discover: " +
             source_forms());
}

std::optional<int> parse_command_line(CLI::App& app, int argc, char const* const* argv, settings& s,
                                      std::string& config) {
  try {
    app.parse(argc, argv);
    if (config.empty()) return std::nullopt;
    s = {};
    if (auto const read = read_config(config, s); !read) {
      refuse(argc, argv, read.error());
      return exit_usage;
    }
    app.parse(argc, argv); // again, over the file
    s.config = config;
    return std::nullopt;
  } catch (CLI::Success const& e) {
    std::ostringstream help;
    int const code = app.exit(e, help);
    write_output(help.str());
    return finish_output(code);
  } catch (CLI::ParseError const& e) {
    auto const is_asked = [&](CLI::App const* command) { return command->get_name() == argv[1]; };
    if (argc > 1 && argv[1][0] != '-' && app.get_subcommands(is_asked).empty()) {
      refuse(argc, argv, fmt::format("{} is not a command; see --help", argv[1]));
      return exit_usage;
    }
    refuse(argc, argv, std::string(e.what()) + "; see --help");
    return exit_usage;
  }
}

settings parse_run_options(std::vector<char const*> const& arguments) {
  CLI::App app;
  app.set_help_flag();
  settings s;
  std::string config;
  add_run_options(app, s, config);
  app.parse(static_cast<int>(arguments.size()), arguments.data());
  if (config.empty()) return s;
  s = {};
  if (auto const read = read_config(config, s); !read) throw std::runtime_error(read.error());
  app.parse(static_cast<int>(arguments.size()), arguments.data()); // The options win over the file.
  return s;
}

namespace {

// The one setting of the file that can change while the node runs; what it did, for the log.
std::string reload_log_level(settings const& s) {
  if (s.config.empty()) return {};
  if (written(s, "log-level") == "--log-level" && s.written.contains("log-level"))
    return "the log level is fixed by the command line";
  settings fresh;
  if (auto const read = read_config(s.config, fresh); !read) return read.error();
  open_log({.level = fresh.log_level, .format = s.log_format});
  return "the log level is " + fresh.log_level;
}

} // namespace

int run(settings const& s, std::function<void(runtime&)> const& prepare,
        std::function<void(int)> const& stopped) {
  struct sigaction crash_handler {}; // The program's own takes precedence over that of the log.
  ::sigaction(SIGABRT, nullptr, &crash_handler);
  open_log({.level = s.log_level, .format = s.log_format}); // first: what is wrong is told in the same form
  if (crash_handler.sa_handler != SIG_DFL) ::sigaction(SIGABRT, &crash_handler, nullptr);
  if (!s.debuggable) io::keep_memory_private();
  if (auto const problem = io::raise_descriptor_limit(); !problem.empty())
    log({io::level::warning, "descriptors", problem, {}});
  for (auto const& [option, text] : s.warnings) log({io::level::warning, "setting", text, {}});
  auto options = to_runtime_options(s);
  if (!options) {
    complain(options.error());
    close_log();
    return exit_usage;
  }
  for (auto const& text : find_futile(s, *options)) log({io::level::warning, "setting", text, {}});
  runtime node(*options);
  node.on_event(log);
  node.on_reload([&] { return reload_log_level(s); });
  if (prepare)
    prepare(node);
  else
    node.warn_of_slow_handlers({}); // There is no code of a user to warn about.
  // This comes last, so that the start includes the handlers of `prepare`.
  node.on_ready([&](runtime::ready_info const& info) {
    announce({options->name, info.port, info.creation, std::string(version())});
  });
  auto const result = node.run();
  io::block_signals();
  if (stopped) stopped(exit_code_of(result.status));
  if (result.status != run_status::left) complain(result.detail);
  close_log();
  return exit_code_of(result.status);
}

} // namespace remora::cli
