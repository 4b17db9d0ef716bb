// erl: a peer for OTP's test suites that is a remora node. It takes the command lines with which OTP's modules start `erl`
// (origin.hpp), so a suite that finds it in PATH takes it for a node of its own.
//
// Which of a case's peers are native, and which are left to the real erl, the file REMORA_OTP_PLAN says (plan.hpp).
#include "machine.hpp"
#include "origin.hpp"
#include "plan.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <sstream>
#include <string>
#include <vector>

namespace {

using namespace remora;

std::string setting(char const* name) {
  auto const* const text = std::getenv(name);
  return text != nullptr ? text : "";
}

// -flag value value ..
std::map<std::string, std::vector<std::string>> flags_of(int argc, char** argv) {
  std::map<std::string, std::vector<std::string>> out;
  std::string flag;
  for (int i = 1; i < argc; ++i) {
    if (argv[i][0] == '-' && argv[i][1] > '9')
      out[flag = argv[i]];
    else
      out[flag].emplace_back(argv[i]);
  }
  return out;
}

std::string node_name(std::map<std::string, std::vector<std::string>> const& flags) {
  auto const given = flags.contains("-sname")  ? flags.at("-sname")
                     : flags.contains("-name") ? flags.at("-name")
                                               : std::vector<std::string>{};
  if (given.empty()) return {};
  if (given[0].find('@') != std::string::npos) return given[0];
  char host[256] = {};
  ::gethostname(host, sizeof host - 1);
  std::string const name = host;
  return given[0] + '@' + name.substr(0, name.find('.'));
}

// Each scope of pg takes one pid before the name server gets its own.
void number_name_server(runtime_options& options, std::size_t wanted) {
  while (runtime(options).node().find_registered(global::server_name)->id < wanted)
    options.pg_scopes.push_back("filler" + std::to_string(options.pg_scopes.size()));
}

} // namespace

int main(int argc, char** argv) {
  auto flags = flags_of(argc, argv);
  if (!otp::is_native(setting("REMORA_OTP_PLAN"), !node_name(flags).empty())) {
    ::execv(setting("REMORA_OTP_ERL").c_str(), argv);
    return 127;
  }
  auto const log = setting("REMORA_OTP_LOGS") + "/" + node_name(flags) + ".log";
  if (std::freopen(log.c_str(), "a", stderr) == nullptr) return 1;
  std::setvbuf(stderr, nullptr, _IOLBF, 0);

  runtime_options options{.name = node_name(flags), .hidden = flags.contains("-hidden")};
  if (flags.contains("-setcookie")) options.cookie = flags["-setcookie"].back();
  auto const& kernel = flags["-kernel"];
  auto const has = [&](char const* word) { return std::ranges::find(kernel, word) != kernel.end(); };
  options.registry->connect_all =
      !flags.contains("-connect_all") && !has("connect_all"); // it is always false
  if (has("dist_auto_connect"))
    options.dist_auto_connect = has("once") ? node::auto_connect::once : node::auto_connect::never;
  options.app_nodes = {
      setting("REMORA_OTP_OWNER")}; // who started it may end what it consists of, as the suites do
  if (auto const number = setting("REMORA_OTP_NAME_SERVER"); !number.empty())
    number_name_server(options, std::stoul(number));
  runtime node(options);
  node.functions().add("init", "get_argument", [flags](etf::view name) {
    auto const found = flags.find('-' + std::string(name.atom_text().value_or("")));
    if (found == flags.end()) return etf::make(etf::am("error"));
    std::vector<etf::term> texts;
    for (auto const& one : found->second) texts.push_back(etf::make(etf::str(one)));
    return etf::make(etf::tup(etf::am("ok"), etf::lst(texts)));
  });
  node.on_event([](io::event const& e) { std::fprintf(stderr, "%s: %s\n", e.name.c_str(), e.text.c_str()); });
  otp::offer_services(node);
  otp::offer_nodes(node);
  otp::offer_internals(node);
  otp::offer_processes(node.functions());
  otp::offer_stacks(node.functions());
  otp::offer_built_ins(node.functions());
  std::istringstream folders(setting("REMORA_OTP_CODE"));
  for (std::string folder; folders >> folder;)
    for (auto const& file : std::filesystem::directory_iterator(folder))
      otp::offer_module(node.functions(), otp::load_module(file.path()));
  auto const& origin = flags["-origin"];
  if (origin.size() == 1) otp::serve_origin(node, origin[0]);
  if (origin.size() == 2) otp::serve_origin(node, origin[0], origin[1]);
  auto const& start = flags["-s"];
  if (start.size() > 3 && start[0] == "slave") otp::serve_master(node, start[2], start[3]);
  if (start.size() > 3 && start[0] == "test_server_node") otp::serve_test_server(node, start[3]);
  node.functions().mark_built_in(); // They stand in for OTP's, so their stack traces have arguments.
  auto const ended = node.run();
  if (!ended.detail.empty()) std::fprintf(stderr, "%s\n", ended.detail.c_str());
  return ended.status == run_status::left ? 0 : 1;
}
