// The inside of runtime: what a node is made of, and the files that work on it.
//
//   runtime.cpp            from its start to its end
//   runtime_services.cpp   what discovery, membership and election ask of the system
//   runtime_face.cpp       metrics, probes and the page
//   runtime_lifeline.cpp   what whoever started the node says to it
//   runtime_threads.cpp    blocking work, and what other threads post and send
#pragma once

#include "base/node_name.hpp"
#include "base/repeats.hpp"
#include "door/install.hpp"
#include "face/desk.hpp"
#include "io/clock.hpp"
#include "io/datagrams.hpp"
#include "io/discovery.hpp"
#include "io/driver.hpp"
#include "io/epmd.hpp"
#include "io/job_pool.hpp"
#include "io/postgres.hpp"
#include "io/runtime.hpp"
#include "io/send_queue.hpp"
#include "io/service_manager.hpp"
#include "io/state_file.hpp"
#include "io/tls.hpp"
#include "io/watch.hpp"
#include "io/web.hpp"
#include "io/worker.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/signal_set.hpp>

#include <atomic>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace remora {

struct runtime::parts {
  parts(runtime_options o, io::asio::io_context* shared);

  // runtime.cpp
  std::unique_ptr<io::tls> made_tls();
  io::driver_options dialling_options();
  std::function<otp::about::certificate()> own_certificate() const;
  otp::about program() const;
  std::string host() const { return std::string(base::host_of(options.name)); }
  io::dns_options dns() { return {.turns = &turns, .first = &vm_resolver}; }
  void tell(io::event const& e);
  void hear(node::effect const& e);
  bool is_told_by_discovery(node::effect const& e) const;
  bool repeats_itself(node::effect const& e);
  void fail(run_status status, std::string detail);
  // What comes neither from a socket of the node nor from its clock.
  template <class Work>
  void enter(Work work) {
    if (!started) return;
    core.wake(io::now());
    work();
    core.wake(io::now());
    driver.settle();
  }
  bool check();
  bool expects_first_peers() const;
  io::asio::awaitable<void> start_up();
  bool start_services();
  io::asio::ip::address listen_address(boost::system::error_code& ec) const;
  std::vector<std::uint16_t> ports_to_try() const;
  bool listen();
  bool should_only_dial() const;
  void listen_for_vm(bool is_connected);
  void start_registration();
  void on_registration(io::registration::news news, std::uint32_t creation, std::string const& detail);
  void begin(std::uint32_t creation);
  void serve_owner();
  io::asio::awaitable<void> look_at_own_host();
  io::asio::awaitable<void> look_for_lost_node(std::string node);
  void drain();
  io::asio::awaitable<void> outlast_vm();
  void watch_signals();
  void watch_further_signals(base::time_point first);
  void watch_hangups();
  void reload();
  void drained(std::vector<std::string> const& left);
  void leave();
  void close_down();
  void wait_until_closed();
  void end();

  // runtime_services.cpp
  void look_up_for_discovery();
  void serve_membership();
  using keys_found = base::result<std::vector<std::string>, std::string>;
  io::asio::awaitable<keys_found> load_keys(std::string path);
  io::asio::awaitable<void> prepare_membership(hosts::membership_settings s);
  base::result<swim::address, std::string> open_membership(hosts::membership_settings const& s);
  base::result<swim::address, std::string> open_datagrams(hosts::membership_settings const& s);
  void look_up_own_address_again();
  io::asio::awaitable<void> await_own_address();
  io::asio::awaitable<void> read_keys(std::string path);
  void serve_election();
  io::asio::awaitable<void> read_election_state();
  io::asio::awaitable<hosts::host_listing> list_host(std::string host);
  io::asio::awaitable<void> list_host_in_time(std::string host,
                                              std::function<void(hosts::host_listing)> done);
  io::asio::awaitable<void> call_api(hosts::api_request asked, std::function<void(hosts::api_answer)> done);
  void run_sql(std::string const& url, hosts::sql_statement statement,
               std::function<void(hosts::sql_result)> done);

  // runtime_face.cpp
  face::subject subject();
  bool serve_face();
  void open_face(std::string token);
  void measure_loop(base::time_point due);

  // runtime_lifeline.cpp
  bool watch_lifeline();
  io::asio::awaitable<void> read_lifeline();
  bool read_what_is_there();
  void hear_line(std::string line);

  // runtime_threads.cpp
  bool submit_blocking(node::local_id process, std::function<void()> job);
  void resume_blocked();
  void run_posted();
  node::self thread_agent();
  node::task<> start_posts(node::self me);
  node::body take_post();
  void close_posts();
  sender make_sender(node::process* owner);
  void flush_senders(node::process* owner);
  bool is_node_thread() const;
  void release_threads();

  // runtime_vm.cpp
  // A VM starts without its network, so its companion must too.
  bool is_companion() const { return options.lifeline_stdin || !options.app_nodes.empty(); }
  bool follow_vm(etf::view settings);
  io::asio::awaitable<std::vector<io::asio::ip::address>> resolve_by_vm(std::string host);

  runtime_options options;
  std::string cookie_problem;
  std::string dialling_vm; // The VM that has started this node, if that VM does not listen.
  std::unique_ptr<io::asio::io_context> own_context; // none: the caller shares one
  io::asio::io_context& context;
  io::dns_turns turns;
  std::string vm_epmd_module; // It is empty unless the VM's has its own address_please/3.
  io::host_finder vm_resolver = [this](std::string host) { return resolve_by_vm(std::move(host)); };
  io::worker files{context};
  // These outlive the core, because its processes may own threads.
  std::atomic<std::thread::id> node_thread{}; // It is set while the node runs.
  std::mutex posted_lock;                     // It guards the next four.
  std::deque<node::body> posted;
  bool has_posts = false; // The thread agent has been woken for them.
  bool posts_closed = false;
  std::map<node::process*, std::vector<std::weak_ptr<io::send_queue>>>
      senders; // By owner, which may be null.
  node::core core;
  std::unique_ptr<io::tls> tls; // none: connections are plain
  io::driver driver;
  std::optional<door::installed> installed;
  std::optional<io::lookups> lookups;
  std::shared_ptr<face::chronicle> events = std::make_shared<face::chronicle>();
  std::unique_ptr<face::desk> desk; // with options.metrics
  std::optional<io::web> web;
  io::asio::steady_timer loop_timer{context};
  std::shared_ptr<io::datagram_socket> datagrams;
  std::optional<io::file_watch> keys_watch;
  std::shared_ptr<bool> takes_commands; // In a shared context, the owner's sockets outlive the node.
  std::string keys_path;                // that it watches
  io::state_files state_files{context};
  std::string database_url;
  std::shared_ptr<std::optional<io::postgres_pool>> const database =
      std::make_shared<std::optional<io::postgres_pool>>();
  // What was waited for before membership or election is started.
  std::optional<std::pair<std::string, keys_found>> keys;                         // of this path
  std::optional<base::result<io::asio::ip::address, std::string>> own_address;    // that was looked up
  std::optional<std::pair<std::string, io::state_files::content>> election_state; // of this folder
  bool awaits_own_address = false;
  std::shared_ptr<io::registration> registration;
  io::asio::signal_set signals;
  io::asio::signal_set hangups{context};
  io::asio::steady_timer leave_timer;
  io::asio::posix::stream_descriptor lifeline;
  bool lifeline_open = false;
  bool vm_resolves = false;        // Its inetrc may know hosts that DNS does not.
  bool vm_stays = false;           // though it closes the lifeline
  std::string lifeline_line;       // as far as it has come
  std::optional<pid_t> vm_spawner; // The parent process, if a VM has started this one directly.
  std::optional<io::tcp::acceptor> acceptor;
  std::uint16_t port = 0;
  bool started = false;
  bool leaving = false;
  base::time_point leave_until;
  std::optional<io::service_manager> manager; // with a lifeline it is that of whoever holds that
  std::vector<std::function<void(ready_info const&)>> ready_handlers;
  std::vector<std::function<void(io::event const&)>> event_handlers;
  std::vector<std::function<std::string()>> reload_handlers;
  base::repeats told;
  run_result result;
  // A node without sockets and signals has nothing pending, and must run all the same.
  std::optional<io::asio::executor_work_guard<io::asio::io_context::executor_type>> running;
  bool has_ended = false;
  std::function<void(run_result const&)> on_end;

  node::local_id thread_agent_id = 0;
  blocking_limits pool_limits;
  std::uint64_t signals_at_last_job = 0;
  std::optional<io::job_pool> pool;
};

} // namespace remora
