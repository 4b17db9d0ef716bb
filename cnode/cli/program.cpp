#include "cli/program.hpp"

#include "base/duration_text.hpp"
#include "cli/client.hpp"
#include "cli/completion.hpp"
#include "cli/exit_code.hpp"
#include "cli/log.hpp"
#include "cli/migrate.hpp"
#include "cli/output.hpp"
#include "cli/postgres_port.hpp"
#include "cli/reference.hpp"
#include "cli/run.hpp"
#include "cli/status.hpp"
#include "cli/visit.hpp"
#include "face/metrics.hpp"
#include "io/epmd.hpp"

#include <CLI/CLI.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <fcntl.h>
#include <functional>
#include <initializer_list>
#include <memory>
#include <new>
#include <string>
#include <string_view>
#include <unistd.h>
#include <utility>
#include <vector>

namespace remora::cli {

namespace {

// Takes a number of seconds or a duration with a unit. `seconds` holds the default.
void add_seconds_option(CLI::App& app, std::string const& name, double& seconds, std::string const& help,
                        double seconds_min) {
  auto const take = [name, &seconds, seconds_min, usual = seconds](std::string const& text) {
    auto const with_unit = base::parse_seconds(text);
    if (with_unit) seconds = *with_unit;
    bool const read = with_unit || CLI::detail::lexical_cast(text, seconds);
    bool const fits = read && seconds >= seconds_min && seconds <= 86'400; // NaN fails both comparisons.
    if (!fits)
      throw CLI::ValidationError(
          name, fmt::format("must be between {} and 86400, got {}; give seconds, or a unit as in 200ms",
                            seconds_min, text));
    if (auto const warning = with_unit ? std::nullopt : base::milliseconds_warning(seconds, usual))
      complain(fmt::format("warning: {} {}", name, *warning));
  };
  app.add_option_function<std::string>(name, take, help + ", in seconds or with a unit: 200ms, 5s, 2m")
      ->type_name("TIME");
}

// A client command has nothing to save, and unwinding would need memory itself.
[[noreturn]] void exit_out_of_memory() {
  std::fputs("remora: out of memory; the answer may be too large for this process's memory limit\n", stderr);
  std::_Exit(exit_failed);
}

void add_client_options(CLI::App& app, client_options& o) {
  app.add_option("--epmd-port", o.epmd_port, "epmd port. Default: ERL_EPMD_PORT, then 4369")
      ->check(CLI::Range(1, 65'535));
  add_seconds_option(app, "--timeout", o.timeout, "Timeout for connecting and for each reply", 0.001);
  app.add_flag("--json", o.json, "Print JSON");
}

// Commands share their variables, and CLI11 2.1 reads the environment even for those that are not run.
CLI::Option* add_option_or_variable(CLI::App& app, char const* name, char const* variable, std::string& into,
                                    std::string const& help) {
  auto const set = [&app, &into](std::string const& value) {
    if (app.parsed()) into = value;
  };
  return app.add_option_function<std::string>(name, set, help)->envname(variable);
}

void add_visit_options(CLI::App& app, client_options& o) {
  app.add_option("--cookie-file", o.cookie_file,
                 "Cookie file, or - for standard input. Default: REMORA_COOKIE, then ~/.erlang.cookie");
  add_option_or_variable(app, "--dist-tls-optfile", "REMORA_TLS_OPTFILE", o.tls.optfile,
                         "Use TLS, with the options in this OTP ssl_dist_optfile");
  app.add_option("--port", o.port, "The node's port, if it runs without epmd")->check(CLI::Range(1, 65'535));
  app.add_option("--allow-user", o.allow_user,
                 "Also connect to local nodes of this user (name or uid), besides your own and root's");
}

// A command that changes the election has no default for its node.
void add_ask_option(CLI::App& app, client_options& o, std::string& node) {
  add_visit_options(app, o);
  add_option_or_variable(app, "--node", "REMORA_NODE", node,
                         "Node to query, as NAME@HOST. Default: REMORA_NODE")
      ->required();
}

int print(std::string const& text) {
  write_output(text);
  return exit_ok;
}

// A standard stream that is closed would be the number of the next socket, and what is printed would go
// there.
void open_standard_streams() {
  for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; ++fd)
    if (::fcntl(fd, F_GETFD) == -1)
      (void)::open("/dev/null", fd == STDIN_FILENO ? O_RDONLY : O_WRONLY); // the lowest: fd
}

constexpr char const* own_node = "this user's only remora node on this machine";
constexpr char const* usual_node = "REMORA_NODE, or this user's only remora node on this machine";

std::string node_of_environment() {
  char const* const name = std::getenv("REMORA_NODE");
  return name == nullptr ? "" : name;
}

// A command line that is put together: what the options of its commands fill in, and what each command then does.
struct command_line {
  CLI::App app{"remora: a native companion for BEAM clusters"};
  settings node_settings{}; // of run
  std::string config{};
  client_options client{};
  std::string node{}; // that a command is about
  std::string ask{};  // It is the value of --node.
  bool is_forced = false;
  std::vector<std::pair<CLI::App const*, std::function<int()>>> commands{};

  CLI::App& add(CLI::App& to, char const* name, char const* what, std::function<int()> does) {
    auto& sub = *to.add_subcommand(name, what);
    add_client_options(sub, client);
    commands.emplace_back(&sub, std::move(does));
    return sub;
  }
  CLI::App& visit(char const* name, char const* what, std::function<int()> does) {
    auto& sub = add(app, name, what, std::move(does));
    add_visit_options(sub, client);
    sub.add_option("NODE", node, "NAME@HOST")->required();
    return sub;
  }
  // The command takes its node from --node.
  CLI::App& query(char const* name, char const* what, std::function<int()> does,
                  char const* otherwise = usual_node) {
    auto& sub = add(app, name, what, std::move(does));
    add_visit_options(sub, client);
    sub.add_option("--node", ask, std::string("NAME@HOST. Default: ") + otherwise);
    return sub;
  }
  // The command also takes its node as its first argument.
  CLI::App& inspect(char const* name, char const* what, std::function<int()> does,
                    char const* otherwise = usual_node) {
    auto& sub = query(name, what, std::move(does), otherwise);
    sub.add_option("NODE", node, "The same as --node");
    return sub;
  }

  // Returns the node of the command line, which may be empty.
  std::string const& named_node() const {
    if (!node.empty() && !ask.empty())
      throw CLI::ValidationError(fmt::format("two nodes are given, {} and {}; leave one out", node, ask),
                                 exit_usage);
    return node.empty() ? ask : node;
  }
  // A local node's port goes into `client`.
  std::string named_or_usual_node(exit_code without = exit_usage) {
    auto name = named_node().empty() ? node_of_environment() : named_node();
    if (name.empty())
      if (auto const found = find_node_here(client, name); !found)
        throw CLI::ValidationError(found.error() + " (use --node)", without);
    return name;
  }
  // NODE is left out if --node is given or the first argument has no @. The arguments then move up by one place.
  void shift_unless_node(std::initializer_list<std::string*> later) {
    if (ask.empty() && node.find('@') != std::string::npos) return;
    for (auto* const argument : later) node.swap(*argument);
    if (!node.empty())
      throw CLI::ValidationError("there is one argument too many; a node is NAME@HOST, and is given once",
                                 exit_usage);
  }
};

void add_nodes(command_line& l) {
  l.visit("ping", "Check that a node answers", [&l] { return ping(l.client, l.node); });
  auto const host = std::make_shared<std::string>("127.0.0.1");
  l.add(l.app, "names", "List the nodes and ports registered with a host's epmd",
        [&l, host] { return names(l.client, *host); })
      .add_option("HOST", *host,
                  "Host name or address. Default: this machine. For global names, see `registered`");
  l.inspect("nodes", "List the nodes that a node is connected to",
            [&l] { return nodes(l.client, l.named_or_usual_node()); });
  auto const how = std::make_shared<status_options>();
  auto& looks = l.inspect("status", "Show the status of a node or its cluster",
                          [&l, how] { return status(l.client, l.named_or_usual_node(), *how); });
  looks.add_flag("--watch", how->watch, "Refresh every second, with rates, until interrupted");
  looks.add_flag("--all", how->all, "Query every connected node, and show connectivity and disagreements");
}

void add_health(command_line& l) {
  auto const how = std::make_shared<probe_options>();
  auto& probes = l.inspect(
      "probe", "Check that a node is alive or ready, for Kubernetes and scripts",
      [&l, how] { return probe(l.client, l.named_node(), *how); }, own_node);
  auto* const alive = probes.add_flag("--alive", how->alive, "Check only that the node answers");
  probes.add_flag("--ready")
      ->description("Also check that it has joined its cluster (the default)")
      ->excludes(alive);
  probes.add_flag("--healthy", how->healthy, "Fail on any problem, even one that leaves the node ready")
      ->excludes(alive);
  probes.add_option("--quorum", how->quorum, "Cluster size; more than half of these nodes must be alive")
      ->check(CLI::Range(1, 1'000'000))
      ->excludes(alive);
  probes.add_option("--sees", how->sees, "NAME@HOST that the node must be connected to; may be repeated")
      ->allow_extra_args(false)
      ->excludes(alive);

  auto const within = std::make_shared<double>(20);
  auto& drains = l.inspect(
      "drain", "Hand off leadership, singletons and entities, and finish pending calls, before a shutdown",
      [&l, within] { return drain(l.client, l.named_node(), *within); }, own_node);
  add_seconds_option(drains, "--within", *within,
                     "Timeout, 20 by default; held names are revoked after half of it", 0);
  l.inspect(
      "undrain", "Cancel a drain", [&l] { return undrain(l.client, l.named_node()); }, own_node);
  l.inspect("doctor", "Diagnose common problems and suggest fixes", [&l] {
    auto const& node = l.named_node();
    return node.empty() ? doctor_here(l.client, node_of_environment()) : doctor(l.client, node);
  });
}

void add_entities(command_line& l) {
  struct wanted {
    std::string kind;
    std::optional<std::string> key;
  };
  auto const of = std::make_shared<wanted>();
  auto& shows = l.query("entities", "Show the shards and troubled keys of entities, or one key", [&l, of] {
    return entities(l.client, l.named_or_usual_node(exit_failed), of->kind, of->key);
  });
  shows.add_option("KIND", of->kind, "Name of the entities. Default: all kinds");
  shows.add_option_function<std::string>(
      "KEY", [of](std::string const& key) { of->key = key; },
      "A string, or a literal of Erlang, Elixir or Gleam. The entity is not started");
}

void add_names(command_line& l) {
  auto const name = std::make_shared<std::string>();
  auto& finds = l.query("whereis", "Find the process that has a global name",
                        [&l, name] { return whereis(l.client, l.named_or_usual_node(), *name); });
  finds.add_option("NAME", *name, "The name, as an Erlang term or a plain name")->required();

  auto const group = std::make_shared<std::string>();
  auto const pg_scope = std::make_shared<std::string>("pg");
  auto& lists = l.inspect("groups", "List a node's pg groups, or the members of one", [&l, group, pg_scope] {
    l.shift_unless_node({group.get()});
    return groups(l.client, l.named_or_usual_node(), *pg_scope, *group);
  });
  lists.add_option("GROUP", *group, "Group whose members to list, as an Erlang term or a plain name");
  lists.add_option("--scope", *pg_scope, "The pg scope. Default: pg");

  l.inspect("scopes", "List a companion's native scopes, with entry counts",
            [&l] { return scopes(l.client, l.named_or_usual_node()); });
  struct entries {
    std::string scope, key, prefix;
  };
  auto const of = std::make_shared<entries>();
  auto& native = l.inspect("scope", "List the entries of a native scope, or look up one key", [&l, of] {
    l.shift_unless_node({&of->scope, &of->key});
    if (of->scope.empty()) return refused("SCOPE is required", exit_usage);
    return scope(l.client, l.named_or_usual_node(), of->scope, of->key, of->prefix);
  });
  native.add_option("SCOPE", of->scope, "Scope name");
  native.add_option("KEY", of->key, "Name or group to look up, as an Erlang term or a plain name");
  native.add_option("--prefix", of->prefix, "List only binary keys with this prefix");
}

void add_election(command_line& l) {
  auto& election =
      *l.app.add_subcommand("election", "Change the voters, raise the tokens, or recover a lost majority");
  election.require_subcommand(1);
  for (bool const add : {true, false}) {
    auto const voter = std::make_shared<std::string>();
    auto& changes = l.add(election, add ? "add" : "remove", add ? "Add a voter" : "Remove a voter",
                          [&l, add, voter] { return change_voters(l.client, l.ask, add, *voter); });
    changes.add_option("VOTER", *voter, "NAME@HOST")->required();
    add_ask_option(changes, l.client, l.ask);
  }
  auto const token = std::make_shared<std::uint64_t>(0);
  auto& raises = l.add(election, "raise",
                       "Make all future fencing tokens exceed TOKEN, after the voters' disks were lost",
                       [&l, token] { return raise_tokens(l.client, l.ask, *token); });
  raises.add_option("TOKEN", *token, "The highest token issued so far, or a greater number")
      ->required()
      ->check([](std::string const& text) { // of -5 and of more than 64 bits it would make a number as well
        std::uint64_t whole = 0;
        auto const* const end = text.data() + text.size();
        auto const read = std::from_chars(text.data(), end, whole);
        bool const fits = read.ec == std::errc() && read.ptr == end;
        return fits ? std::string() : "must be a whole number, got " + text;
      });
  raises.footer("Run it on each voter. It never lowers tokens, and it triggers a new election.");
  add_ask_option(raises, l.client, l.ask);
  auto& recovers =
      l.add(election, "recover", "Elect a leader again after a majority of automatic voters is lost",
            [&l] { return recover_election(l.client, l.ask, l.is_forced); });
  recovers.add_flag("--force", l.is_forced, "Recover even though a listed node is seen to run");
  recovers.footer(
      "Run it on one node, and only when the missing nodes have stopped. If they still run behind a "
      "partition, a singleton runs on both sides until they meet.");
  add_ask_option(recovers, l.client, l.ask);
}

void add_members(command_line& l) {
  auto const watching = std::make_shared<bool>(false);
  l.inspect("members", "List the members of the cluster, as a node sees them", [&l, watching] {
     return members(l.client, l.named_or_usual_node(), *watching);
   }).add_flag("--watch", *watching, "Keep printing changes until interrupted");
  l.inspect("leader", "Show the leader, as a node sees it",
            [&l] { return leader(l.client, l.named_or_usual_node()); });
  add_election(l);
}

constexpr char const* lease_variable = "REMORA_POSTGRES_LEASE";

void add_migrate(command_line& l) {
  auto const how = std::make_shared<migrate_options>();
  auto& applies = *l.app.add_subcommand("migrate", "Create or upgrade remora's tables in PostgreSQL");
  applies.allow_extras(); // CLI11's own error would print a URL with its password.
  l.commands.emplace_back(&applies, [&applies, how]() -> int {
    if (applies.remaining().empty()) return migrate(*how);
    complain("migrate takes only --lease NAME, --durable and --print; give the URL in DATABASE_URL");
    return exit_usage;
  });
  add_option_or_variable(applies, "--lease", lease_variable, how->lease, "Prepare the lease of this name")
      ->type_name("NAME");
  applies.add_flag("--durable", how->durable, "Prepare the tables of durable entities");
  applies.add_flag("--print", how->print, "Print the SQL for a migration tool, and connect to nothing");
  applies.footer("The database is that of REMORA_POSTGRES_URL, or else DATABASE_URL. It is safe to repeat.");
}

// Only `remora run` reads this variable. A native service inherits it from its VM, and must not compete for the lease.
void take_lease_from_environment(settings& s) {
  char const* const name = std::getenv(lease_variable);
  if (name != nullptr && *name != '\0' && s.written.emplace("postgres-lease", lease_variable).second)
    s.node.election.core.postgres_lease = name;
}

void add_call(command_line& l) {
  struct what {
    std::string module, function;
    CLI::App const* command = nullptr;
  };
  auto const of = std::make_shared<what>();
  auto& calls = l.visit("call", "Call a function on a node", [&l, of] {
    return call(l.client, l.node, of->module, of->function, of->command->remaining());
  });
  of->command = &calls;
  calls.add_option("MODULE", of->module)->required();
  calls.add_option("FUNCTION", of->function)->required();
  // The arguments are what is left over: as an option's values, CLI11 would take [1,2] for two of them, and
  // -1 for an option. What is left over and no term, as a misspelt option, is refused as such.
  calls.allow_extras();
  calls.footer("The words after FUNCTION are its arguments, as Erlang terms.");
}

} // namespace

int program(int argc, char const* const* argv) {
  open_standard_streams();
  if (argc == 2 && std::string_view(argv[1]) == "postgres-port") return serve_postgres_port();
  command_line l;
  auto& app = l.app;
  app.set_version_flag("--version", std::string(version()));
  app.require_subcommand(1);

  auto* const run = app.add_subcommand("run", "Run a node until it is stopped");
  auto const asks_for = [&](std::string_view word) {
    return std::find(argv, argv + argc, word) != argv + argc;
  };
  if (asks_for("run") || asks_for("completion"))
    add_run_options(*run, l.node_settings, l.config); // they are many: 1 ms
  auto* const reference =
      app.add_subcommand("settings", "Print all settings of run with their defaults, as a TOML file");
  bool manual = false;
  reference->add_flag("--manual", manual, "Print them as a section of the manual page")->group("");
  bool metrics = false;
  reference->add_flag("--metrics", metrics, "Print the metrics instead, as a Markdown table");
  std::string shell;
  auto* const completion = app.add_subcommand("completion", "Print a shell completion script");
  completion->add_option("SHELL", shell)->required()->check(CLI::IsMember({"bash", "zsh", "fish"}));
  add_nodes(l);
  add_health(l);
  add_entities(l);
  add_names(l);
  add_members(l);
  l.inspect("registered", "List the global names that a node knows",
            [&l] { return registered(l.client, l.named_or_usual_node()); });
  add_call(l);
  add_migrate(l);

  // `--` says that only arguments follow. Of call they do in any case, and CLI11 would look for another command in them.
  std::vector<char const*> words(argv, argv + argc);
  if (argc > 1 && std::string_view(argv[1]) == "call")
    if (auto const dashes = std::find(words.begin(), words.end(), std::string_view("--"));
        dashes != words.end())
      words.erase(dashes);
  if (auto const code =
          parse_command_line(app, static_cast<int>(words.size()), words.data(), l.node_settings, l.config))
    return *code;
  auto const answer = [&] {
    if (reference->parsed())
      return print(metrics ? face::metrics_table() : manual ? manual_options() : example_file());
    if (completion->parsed()) return print(completion_for(shell, app));
    bool const port_given =
        l.client.epmd_port != 0 || l.node_settings.node.epmd_port != 0 || l.node_settings.no_epmd;
    if (auto const wrong = port_given ? std::nullopt : io::wrong_epmd_port()) {
      complain(*wrong);
      return static_cast<int>(exit_usage);
    }
    if (run->parsed()) {
      take_lease_from_environment(l.node_settings);
      return cli::run(l.node_settings);
    }
    std::set_new_handler(exit_out_of_memory);
    for (auto const& [command, does] : l.commands)
      if (command->parsed()) return does();
    return EXIT_FAILURE;
  };
  try {
    return finish_output(answer());
  } catch (CLI::ValidationError const& e) {
    complain(e.what());
    return e.get_exit_code();
  } catch (std::exception const& e) { // out of start-up only: nothing in the loops throws
    complain(e.what());
    close_log();
  }
  return EXIT_FAILURE;
}

} // namespace remora::cli
