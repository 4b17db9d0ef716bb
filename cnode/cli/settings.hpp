// What `remora run` can be told. Each setting is declared once (settings.cpp, and settings_of() of each core); the command
// line (run.cpp), the TOML file (config_file.cpp), `--help`, the manual page and the example configuration (reference.cpp)
// are made from that.
#pragma once

#include "base/result.hpp"
#include "base/setting.hpp"
#include "cli/discover.hpp"
#include "cli/tls_files.hpp"
#include "io/runtime.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::cli {

// Where discovery looks, and what its sources have in common.
struct discovery_sources {
  std::vector<std::string> words;            // as --discover has them
  std::vector<configured_source> configured; // [[discovery.source]]
  std::vector<std::string> allow_users;      // names or numbers
  std::string secret_file;
  std::string interface {};
  std::string kubernetes_server;
  std::string kubernetes_token_file;
  std::string kubernetes_ca_file;
  std::string kubernetes_addressing;
  std::string kubernetes_domain;
};

struct settings {
  std::string name;
  std::string sname;
  std::string cluster_id;
  std::vector<std::string> require; // KEY=VALUE
  std::string cookie_file;
  std::string lifeline; // "stdin" or empty
  std::string log_level = "info";
  std::string log_format = "text";
  std::string config; // the file that they were read from; empty: none
  bool no_epmd = false;
  bool debuggable = false;
  std::int64_t busy_wait = 8; // us
  runtime_options node{.name = {},
                       .pg_scopes = {}}; // what goes there as it is given; scopes are those beside `pg`
  tls_files tls;
  discovery_sources sources;
  hosts::discovery_settings discovery;
  // How the user wrote a setting: "--voters", "remora.toml line 3: voters"; by option_name().
  std::map<std::string, std::string> written;
  // Warnings about values that were accepted, by option_name(), so that a flag replaces the warning of the file.
  std::map<std::string, std::string> warnings;
};

// The settings of one subject: a table of the TOML file, and a prefix on the command line.
struct section {
  std::string_view name;   // empty: the file's top
  std::string_view prefix; // "discover-"
  std::vector<base::setting> all;
};
std::vector<section> sections_of(settings& s); // valid as long as `s` is at its place

std::string option_name(section const& in, base::setting const& s); // without its dashes
std::string file_name(section const& in, base::setting const& s);   // its key in the TOML file

// Checks them and makes the runtime's options of them; reads the cookie.
base::result<runtime_options, std::string> to_runtime_options(settings const& s);

// Where the user wrote it, as "remora.toml line 3: voters", else the option.
std::string written(settings const& s, std::string const& option);

// Assigns a value from the command line or the file, where it was written as `place`. Returns the error, if any.
std::optional<std::string> apply_setting(settings& into, section const& in, base::setting const& s,
                                         base::written const& value, std::string const& place);

// A name that is really a URL would put its password into the table and the log.
std::optional<std::string> find_wrong_lease_name(std::string const& name);
std::string postgres_url_of_environment(); // It is empty if none is set.

std::string short_host(); // of this machine

} // namespace remora::cli
