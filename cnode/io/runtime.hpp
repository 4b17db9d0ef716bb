// A whole node in one object: what a program needs to take part in a cluster.
//
//   remora::runtime calc({.name = "calc@127.0.0.1"});
//   calc.functions().add("calc", "add", [](std::int64_t a, std::int64_t b) { return a + b; });
//   auto const ended = calc.run();
//   if (ended.status != remora::run_status::left) std::fprintf(stderr, "%s\n", ended.detail.c_str());
//
// run() registers with epmd, listens, and serves until SIGTERM, SIGINT, stop(), or the end of its lifeline;
// then the node leaves the cluster in order: its processes end with `shutdown`, whoever watched them is told,
// and the connections are closed. The node has one thread. While it runs, other threads may call make_sender(),
// post() and stop(), and nothing else. test/examples/calc.cpp is a whole program.
#pragma once

#include "dist/kind.hpp"
#include "dist/tls_options.hpp"
#include "global/options.hpp"
#include "hosts/discovery.hpp"
#include "hosts/election.hpp"
#include "hosts/groups.hpp"
#include "hosts/membership.hpp"
#include "hosts/names.hpp"
#include "io/event.hpp"
#include "io/sender.hpp"
#include "io/version.hpp"
#include "node/core.hpp"
#include "node/server.hpp"
#include "scope/types.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace boost::asio {
class io_context;
}

namespace remora {

namespace c_api {
class node_thread;
}
namespace relink {
class relay;
}

// What is not given is as on OTP.
struct runtime_options {
  std::string name;     // name@host; the host as others reach this machine
  std::string cookie{}; // empty: as io::find_cookie finds it (REMORA_COOKIE, ~/.erlang.cookie, ..)
  bool hidden = false;  // not in nodes() of others
  std::vector<std::string>
      app_nodes{};        // the application's VM: it may configure, stop and act through this one
  dist::kind kind{};      // its cluster_id, and what it requires: only nodes that say the same are dialled
  std::string listen{};   // IP address; empty: loopback for a loopback host, else any
  std::uint16_t port = 0; // 0: the system chooses
  bool accept = true;     // false: nobody can dial this node, and epmd does not know it (clients)
  bool epmd = true;       // false: every node is assumed on `port`, as with OTP's -erl_epmd_port
  std::uint16_t epmd_port =
      0; // of the epmd here and on every host that is dialled; 0: ERL_EPMD_PORT, else 4369
  std::optional<dist::tls_options> tls{}; // all connections are under TLS; none: all are plain
  std::int64_t net_tick_time = 60;        // s of silence after which a peer is lost; the same on all nodes
  base::duration net_setup_time = std::chrono::seconds(7); // for a dial, and for each phase of a handshake
  base::duration busy_wait =
      std::chrono::microseconds(8);         // look so long for the request behind a monitor before sleeping
  bool lifeline_stdin = false;              // leave when standard input ends
  base::duration drain_time{};              // on SIGTERM: so long for what it leads, holds and is at; 0: none
  std::vector<std::string> pg_scopes{"pg"}; // scopes of process groups that it is a member of from the start
  std::vector<std::string> scopes{};        // native ones that it takes part in from the start
  scope::options scope{};                   // of all of these
  std::optional<global::options> registry{global::options{}}; // none: it takes no part in `global`
  // Where other nodes are listed; none: it is told by its application, or not at all.
  std::optional<hosts::discovery_settings> discovery{};
  // Whose listeners this machine's epmd may lead discovery to; empty: this user's.
  std::set<std::uint32_t> discovery_users{};
  // Whose listeners on this machine are connected to at all; empty: anybody's.
  std::set<std::uint32_t> listener_users{};
  // Membership and election: how they run, and whether they do from the start; else when an application says
  // so.
  hosts::membership_settings membership{};
  bool start_membership = false;
  hosts::election_settings election{};
  bool start_election = false;
  // [ADDRESS:]PORT of an HTTP server with metrics, probes and a page; empty: there is none. Other addresses than those of
  // this machine alone need a file with a token, which each request has to have.
  std::string metrics{};
  std::string metrics_token_file{};
  node::node_limits limits{};
  // Without `port`, it listens on a free one of these, as with OTP's inet_dist_listen_min and inet_dist_listen_max.
  std::uint16_t port_min = 0;
  std::uint16_t port_max = 0;
  // Without epmd, nodes whose name ends in _remora listen here instead of on `port`, so that they can share a host with a VM.
  std::uint16_t companion_port = 0;
  std::string dial_from{}; // The source address of connections that it makes; empty: the system chooses.
  // True: SIGTERM and SIGINT stop the node, SIGHUP reloads, and SIGPIPE is ignored. False: no handler is
  // installed, and with TLS the thread that starts the node blocks SIGPIPE.
  bool handle_signals = true;
  // True for a short-lived client: it proves to the same user's nodes on this machine that it is their owner's, so that they
  // admit it whatever their VMs allow. Getting that proof from a node that hangs blocks for up to a second.
  bool is_command = false;
  // Of such a client under TLS: it dials the node's UNIX socket for commands instead of its port (io/owner_socket.hpp).
  bool dials_owner_socket = false;
  // As OTP's kernel parameter. Explicit connects, discovery and elections dial whatever it says.
  node::auto_connect dist_auto_connect = node::auto_connect::always;
};

// The pool of functions::add_blocking and self::blocking.
//
// A job may run other programs. They inherit its priority and the service's output, but none of remora's descriptors or
// blocked signals. The exception is a file or DNS socket that c-ares or OpenSSL is opening at that very moment.
struct blocking_limits {
  std::size_t threads = 0;       // 0: one for each core, and at least 4
  std::size_t queued_max = 1024; // Jobs that wait for a thread. One more fails with `overloaded`.
};

// Within blocking work: a stop is requested when the function's caller has exited or timed out, the process was
// killed, or the node shuts down. Stop callbacks run on the node's thread. Elsewhere the token never stops.
//
// The jobs of casts and of servers do not depend on a caller. If a plain erpc:call times out before this node has
// acknowledged it, OTP does not tell the node, and the job runs. remora_native:call has no such exception.
std::stop_token job_stop_token();

enum class run_status : std::uint8_t {
  left,           // it was asked to stop, and left in order: the only success
  bad_name,       // options.name is no name@host
  no_cookie,      // none was given, and none found that may be used
  name_taken,     // epmd knows another node of this name
  no_epmd,        // nothing answers on epmd's port
  address_in_use, // somebody listens on options.port already
  bad_address,    // options.listen is no address of this machine
  bad_tls,        // options.tls: a file cannot be used, or something is missing
  bad_lifeline,   // standard input is a file, or closed
  bad_discovery,  // options.discovery: a value is out of range, or a source none
  bad_membership, // options.membership: a value is out of range, or a key file cannot be used
  bad_election,   // options.election: a value is out of range, or the state cannot be read
  bad_metrics,    // options.metrics is no address, or the token is missing or cannot be used
  failed, // a permanent process or own service ended, and it left, as an OTP node would; or asked twice
};

// Why run() came back. `detail` is a sentence for people: what was tried, what was found, what to do. Empty
// for `left`.
struct run_result {
  run_status status = run_status::left;
  std::string detail;
};

class runtime {
public:
  // Opens nothing yet: whatever can fail is told by run().
  explicit runtime(runtime_options options);
  // Shares the caller's context: call start() instead of run(), and run the context on one thread. The node leaves
  // timers in it, so end it with stop(), destroy this object before it, and do not run it again afterwards.
  runtime(runtime_options options, boost::asio::io_context& context);
  runtime(runtime const&) = delete;
  runtime& operator=(runtime const&) = delete;
  // Waits for blocking work that has begun. Processes that still live are destroyed where they wait, silently.
  ~runtime();

  // The node behind it, for what is not offered here; valid as long as this object.
  node::core& node();
  // What others may call here. More can be added at any time, also while it runs.
  node::functions& functions() { return node().functions(); }
  // Process groups: joins, members, broadcasts, subscriptions, scopes.
  hosts::groups& groups();
  // Global names: registering, whereis, locks. Only with options.registry.
  hosts::names& names();
  // Other nodes: sources, rounds, links that are made and made again.
  hosts::discoverer& discovery();
  // Which nodes are alive, by SWIM.
  hosts::membership& membership();
  // The leader, by Raft's election; named elections.
  hosts::election& election();
  // Starts a process, before run() or from a process or function while it runs. It first runs in run(). The
  // name is registered locally: {name, 'calc@host'} for others. A name that is taken aborts: names are the
  // program's own choice (a process that may lose such a race asks self::register_name). `initial_call` is
  // what process_info and crash reports show. A pid returned before run() lacks the node's creation, so it only
  // serves this node's processes to send, call, link and monitor. Give others the process's own me.pid().
  etf::pid spawn(node::body run, std::string_view name = {}, std::string_view initial_call = "native") {
    return node().spawn(std::move(run), name, initial_call);
  }
  // The same for a process that the program cannot do without. When it ends for any reason, the node shuts down with
  // run_status::failed, so that its supervisor restarts the program.
  etf::pid spawn_permanent(node::body run, std::string_view name = {},
                           std::string_view initial_call = "native");

  struct ready_info {
    std::uint16_t port;     // listens here; 0 without `accept`
    std::uint32_t creation; // of this incarnation, in every pid it makes
  };
  // Each call of on_ready, on_event and on_reload adds a handler, and they run in that order.
  // Set before run(). `told` runs once, when the node is registered and others can reach it.
  void on_ready(std::function<void(ready_info const&)> told);
  // Set before run(). `told` hears what a log would say: peers coming and going, refused handshakes, crashed
  // processes. The event is valid during the call. Without it, errors and slow handlers go to standard error.
  void on_event(std::function<void(io::event const&)> told);

  // Set before run(). SIGHUP has the node read keys, certificates, tokens and the sources of discovery again; `reload` does
  // the same for what is the program's, and answers what it did in a few words, or nothing.
  void on_reload(std::function<std::string()> reload);

  // Blocks until the node has left, or could not start. Once per object.
  run_result run();
  // The same without blocking, on a shared context. `ended` runs there once, with what run() would return.
  void start(std::function<void(run_result const&)> ended);
  // Leaves the cluster gracefully, and then run() returns. From any thread.
  void stop();

  // On the node's thread: a sender whose messages come from `owner`. When the owner exits, the sender closes, and what
  // it has accepted goes out ahead of the exit signals.
  sender make_sender(node::self owner);
  // From any thread: a sender that stays open until the node shuts down. A function needs this one, because its
  // node::self ends with the call.
  sender make_sender();

  // From any thread: runs `f` on the node's thread as a new process, once the node has started, and in the order of
  // posting. `f` takes nothing or a node::self, and may be a coroutine. False: the node has ended, or posted_max
  // are waiting. What waits when the node ends is destroyed without running. To send messages, use a sender.
  static constexpr std::size_t posted_max = 65'536;
  template <class F>
  [[nodiscard]] bool post(F f) {
    return post_process([f = std::move(f)]([[maybe_unused]] node::self me) mutable -> node::task<> {
      auto const call = [&]() -> decltype(auto) {
        if constexpr (std::invocable<F&>)
          return f();
        else
          return f(me);
      };
      if constexpr (etf::detail::is_a<decltype(call()), node::task>)
        co_await call();
      else
        call();
      co_return;
    });
  }

  void limit_blocking(blocking_limits limits); // Before any blocking work; later it throws std::logic_error.
  // Logs a warning when a function or process keeps the node's thread this long: 100 ms unless set. 0: never.
  void warn_of_slow_handlers(base::duration longer_than);

private:
  bool post_process(node::body run);
  void install();
  struct parts;
  friend class c_api::node_thread;
  friend class relink::relay;
  std::unique_ptr<parts> parts_;
};

} // namespace remora
