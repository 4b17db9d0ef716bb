#include "service.hpp"

#include "cli/bindings.hpp"
#include "cli/exit_code.hpp"
#include "cli/log.hpp"
#include "cli/run.hpp"

#include <CLI/CLI.hpp>

#include <algorithm>
#include <filesystem>
#include <iostream>

namespace remora {

namespace {

std::vector<node::function_signature> functions_added_by(std::function<void(runtime&)> const& prepare) {
  runtime unstarted({.name = "describe@localhost", .cookie = "unused"});
  auto const built_in = unstarted.functions().signatures();
  prepare(unstarted);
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
    if (language.empty()) return cli::run(settings, prepare);
    auto const functions = functions_added_by(prepare);
    std::cout << (language == "gleam" ? cli::gleam_module(program, functions)
                                      : cli::erlang_module(program, functions));
    if (std::cout.flush()) return cli::exit_ok;
    cli::complain("cannot write the module to standard output");
  } catch (std::exception const& e) {
    cli::complain(e.what());
  }
  cli::close_log();
  return cli::exit_failed;
}

} // namespace remora
