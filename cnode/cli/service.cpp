#include "service.hpp"

#include "cli/bindings.hpp"
#include "cli/crash_report.hpp"
#include "cli/exit_code.hpp"
#include "cli/log.hpp"
#include "cli/output.hpp"
#include "cli/run.hpp"
#include "io/process.hpp"
#include "io/recorded_thread.hpp"
#include "os/facilities.hpp"
#include "otp/batched_calls.hpp"

#include <CLI/CLI.hpp>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <system_error>
#include <thread>
#include <unistd.h>

namespace remora {

namespace {

constexpr auto service_exit_time =
    std::chrono::seconds(5); // A supervisor allows the same (remora_native_child.erl).

void prepare_checked(runtime& node, std::function<void(runtime&)> const& prepare) {
  if (prepare) prepare(node);
  if (auto const text = node.functions().describe_duplicates(); !text.empty()) throw std::logic_error(text);
}

// A job that is stuck would keep the supervisor from restarting the service.
void limit_exit_time(int status) {
  std::thread([status] {
    std::this_thread::sleep_for(service_exit_time);
    ::_exit(status);
  }).detach();
}

int serve(cli::settings const& settings, std::function<void(runtime&)> const& prepare) {
  auto const prepare_service = [&](runtime& node) {
    node.functions().hide_all_arguments();
    otp::install_batched_calls(node.node());
    prepare_checked(node, prepare);
  };
  io::recorded_thread const recorded;
  cli::log_crashes();
  if (settings.lifeline.empty()) return cli::run(settings, prepare_service);
  if (!os::continue_when_orphaned())
    cli::complain("if this service is paused when its VM ends, it will not exit: " +
                  std::generic_category().message(errno));
  io::exit_after_stdin_closes(service_exit_time, cli::exit_failed);
  return cli::run(settings, prepare_service, limit_exit_time);
}

std::vector<node::function_signature> functions_added_by(std::function<void(runtime&)> const& prepare) {
  runtime unstarted({.name = "describe@localhost", .cookie = "unused"});
  auto const built_in = unstarted.functions().signatures();
  prepare_checked(unstarted, prepare);
  auto added = unstarted.functions().signatures();
  std::erase_if(added, [&](auto const& f) {
    return std::any_of(built_in.begin(), built_in.end(), [&](auto const& other) {
      return f.module == other.module && f.name == other.name && f.arguments.size() == other.arguments.size();
    });
  });
  return added;
}

} // namespace

int run_service(int argc, char const* const* argv, std::function<void(runtime&)> const& prepare) {
  auto const program = std::filesystem::path(argv[0]).filename().string();
  CLI::App app("A native service for a BEAM cluster", program);
  std::string language;
  app.add_option("--describe", language, "Print a module that calls the functions of this service, and exit")
      ->check(CLI::IsMember({"gleam", "erlang"}));
  cli::settings settings;
  std::string config;
  cli::add_run_options(app, settings, config);
  if (auto const code = cli::parse_command_line(app, argc, argv, settings, config)) return *code;
  try {
    if (language.empty()) return serve(settings, prepare);
    auto const functions = functions_added_by(prepare);
    cli::write_output(language == "gleam" ? cli::gleam_module(program, functions)
                                          : cli::erlang_module(program, functions));
    return cli::finish_output(cli::exit_ok);
  } catch (std::exception const& e) {
    cli::complain(e.what());
  }
  cli::close_log();
  return cli::exit_failed;
}

} // namespace remora
