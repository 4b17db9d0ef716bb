#include "io/runtime.hpp"

#include "base/check.hpp"
#include "base/node_name.hpp"
#include "base/own_name.hpp"
#include "etf/reader.hpp"
#include "face/views.hpp"
#include "hosts/renewal.hpp"
#include "io/clock.hpp"
#include "io/cookie.hpp"
#include "io/files.hpp"
#include "io/memory.hpp"
#include "io/owner_socket.hpp"
#include "io/process.hpp"
#include "io/resolve.hpp"
#include "io/runtime_parts.hpp"
#include "io/sockets.hpp"
#include "os/system.hpp"

#include <boost/asio/ip/v6_only.hpp>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <sys/resource.h>
#include <unistd.h>

namespace remora {

namespace {

constexpr rlim_t unproven_share = 4; // a quarter of them at most for those that have yet to prove themselves
constexpr std::size_t own_name_bytes_max = 255; // epmd and membership have one byte for its length
constexpr auto slow_handler_time = std::chrono::milliseconds(100);
constexpr auto same_signal = std::chrono::seconds(1);
// Or begins to drain, when it was sent the same signal.
constexpr auto vm_stops_within = std::chrono::seconds(3);
constexpr auto leave_time =
    std::chrono::seconds(2); // after that the program ends with connections still open

node::core_options core_options_of(runtime_options const& o, bool only_dials) {
  node::core_options out{.name = o.name,
                         .hidden = o.hidden,
                         .over_tls = o.tls.has_value(),
                         .cookie = o.cookie,
                         .app_nodes = o.app_nodes,
                         .seed = io::entropy(),
                         .setup_time = o.net_setup_time,
                         .limits = o.limits,
                         .dist_auto_connect = o.dist_auto_connect,
                         .only_dials = only_dials};
  out.limits.connection.tick_time = std::chrono::seconds(o.net_tick_time);
  // Of the descriptors most are for peers and for what we dial.
  rlimit files{};
  if (::getrlimit(RLIMIT_NOFILE, &files) == 0)
    out.limits.handshakes_max =
        std::clamp<std::size_t>(files.rlim_cur / unproven_share, 16, out.limits.handshakes_max);
  return out;
}

io::driver_options driver_options_of(runtime_options const& o) {
  return {.epmd_port = o.epmd_port,
          .peer_port = o.epmd ? std::nullopt : std::optional(o.port),
          .busy_wait = o.busy_wait,
          .setup_time = o.net_setup_time,
          .kind = o.kind,
          .any_kind = o.app_nodes};
}

runtime_options with_epmd_port(runtime_options o) {
  o.epmd_port = io::epmd_port_of(o.epmd_port);
  return o;
}

// It is no flag, because a native service that was built with an earlier release refuses unknown flags.
std::string find_dialling_vm() {
  char const* const name = std::getenv("REMORA_DIALLING_VM");
  return name != nullptr ? name : "";
}

// Fills in the cookie where none was given; why there is none to be had.
std::string find_missing_cookie(runtime_options& o) {
  if (!o.cookie.empty()) return {};
  auto found = io::find_cookie();
  if (!found) return found.error();
  o.cookie = std::move(*found);
  return {};
}

// Whether sockets of this machine may be of both families. A kernel without IPv6 has no such address.
bool has_ipv6() {
  io::asio::io_context context;
  io::tcp::acceptor probe(context);
  auto ec = io::open_socket(probe, io::tcp::v6());
  if (!ec) probe.bind({io::asio::ip::address_v6::any(), 0}, ec);
  return !ec;
}

boost::system::error_code listen_at(io::tcp::acceptor& a, io::tcp::endpoint const& at) {
  boost::system::error_code ec;
  a.close(ec);
  ec = io::open_socket(a, at.protocol());
  if (!ec) a.set_option(io::tcp::acceptor::reuse_address(true), ec);
  if (!ec && at.address() == io::asio::ip::address_v6::any()) a.set_option(io::asio::ip::v6_only(false), ec);
  if (!ec) a.bind(at, ec);
  if (!ec) a.listen(io::asio::socket_base::max_listen_connections, ec);
  return ec;
}

// OpenSSL writes to its sockets without MSG_NOSIGNAL.
void block_sigpipe() {
  sigset_t pipe;
  sigemptyset(&pipe);
  sigaddset(&pipe, SIGPIPE);
  pthread_sigmask(SIG_BLOCK, &pipe, nullptr);
}

} // namespace

// ---- what it is made of

runtime::parts::parts(runtime_options o, io::asio::io_context* shared)
    : options(with_epmd_port(std::move(o))), cookie_problem(find_missing_cookie(options)),
      dialling_vm(find_dialling_vm()),
      own_context(shared == nullptr ? std::make_unique<io::asio::io_context>(1) : nullptr),
      context(shared == nullptr ? *own_context : *shared), core(core_options_of(options, should_only_dial())),
      tls(made_tls()), driver(context, core, dialling_options(), [this](node::effect const& e) { hear(e); }),
      signals(context), leave_timer(context), lifeline(context) {}

std::unique_ptr<io::tls> runtime::parts::made_tls() {
  if (!options.tls) return nullptr;
  auto const peers = is_companion() || options.tls->is_of_vm ? io::tls_peers::any : io::tls_peers::native;
  return std::make_unique<io::tls>(context, files, *options.tls, peers,
                                   [this](io::event const& e) { tell(e); });
}

io::driver_options runtime::parts::dialling_options() {
  auto out = driver_options_of(options);
  out.tls = tls ? &*tls : nullptr;
  out.dns = dns();
  out.companion_port = options.companion_port;
  boost::system::error_code not_an_address;
  if (auto const source = io::asio::ip::make_address(options.dial_from, not_an_address); !not_an_address)
    out.source = source;
  out.greetings_max = core.options().limits.handshakes_max;
  out.may_dial = [this](std::uint16_t at) {
    if (options.listener_users.empty()) return !lookups || lookups->may_dial(at);
    auto const there = io::listeners();
    return there && io::belongs_to(*there, at, options.listener_users);
  };
  out.dials_owner_socket = options.is_command && options.dials_owner_socket;
  if (options.is_command)
    out.pass_for = [this](std::string const& node, std::uint16_t at) {
      auto const token = io::ask_owner_token(node, at);
      return token ? node::command_pass(*token, options.name) : std::string();
    };
  return out;
}

std::function<otp::about::certificate()> runtime::parts::own_certificate() const {
  if (!tls) return {};
  return [&t = *tls] { return t.own_certificate(); };
}

void runtime::parts::tell(io::event const& e) {
  events->add({io::name_of(e.level), e.name, e.text, e.fields}, io::now(), io::unix_ms());
  for (auto const& handler : event_handlers) handler(e);
  if (!event_handlers.empty()) return;
  if (e.level == io::level::error || (e.level == io::level::warning && e.name == "slow_handler"))
    (void)std::fprintf(stderr, "%s: %s: %s\n", options.name.c_str(), e.name.c_str(), e.text.c_str());
}

void runtime::parts::hear(node::effect const& e) {
  auto line = io::to_event(e);
  if (is_told_by_discovery(e) || repeats_itself(e)) line.level = io::level::debug;
  tell(line);
  if (auto const* const up = std::get_if<node::peer_up>(&e); up != nullptr && up->node == dialling_vm)
    listen_for_vm(true);
  if (auto const* const down = std::get_if<node::peer_down>(&e); down != nullptr && down->node == dialling_vm)
    listen_for_vm(false);
  if (!std::holds_alternative<node::vital_ended>(e)) return;
  result = {.status = run_status::failed, .detail = node::describe(e)};
  leave();
}

void runtime::parts::fail(run_status status, std::string detail) {
  result = {.status = status, .detail = std::move(detail)};
  end();
}

// A shared context goes on, so what would still reach the node from outside is closed.
void runtime::parts::end() {
  if (std::exchange(has_ended, true)) return;
  release_threads();
  database->reset();
  if (own_context) return context.stop();
  leaving = true;
  boost::system::error_code ignored;
  for (auto* const set : {&signals, &hangups}) {
    set->cancel(ignored);
    set->clear(ignored);
  }
  lifeline.cancel(ignored);
  if (acceptor) acceptor->close(ignored);
  if (registration) registration->stop();
  if (web) web->stop();
  takes_commands.reset();
  driver.stop();
  if (on_end) io::asio::post(context, [this] { on_end(result); });
  running.reset();
}

// Discovery tells of what it tries, and when it tries again. What a handshake ended with is worth a line once.
bool runtime::parts::is_told_by_discovery(node::effect const& e) const {
  if (!installed) return false;
  if (auto const* const failed = std::get_if<node::dial_failed_notice>(&e))
    return installed->discoverer.tells_of(failed->node) || installed->gateway.looks_for(failed->node) ||
           installed->election.asks_for(failed->node);
  auto const* const refused = std::get_if<node::handshake_failed>(&e);
  return refused != nullptr && !refused->incoming &&
         (installed->discoverer.repeats(refused->node) || installed->election.asks_for(refused->node));
}

// Who dials us in vain does so again and again; and where there is no descriptor, there is none for the next one.
bool runtime::parts::repeats_itself(node::effect const& e) {
  if (auto const* const n = std::get_if<node::notice>(&e)) {
    if (n->event == "slow_handler") return !told.is_news(n->fields.front().second, io::now());
    return n->event == "no_descriptors" && !told.is_news(n->event, io::now());
  }
  auto const* const failed = std::get_if<node::handshake_failed>(&e);
  return failed != nullptr && failed->incoming &&
         !told.is_news(fmt::format("{} {}", failed->node, failed->reason), io::now());
}

// A VM that supervises this node connects once the node is ready.
bool runtime::parts::expects_first_peers() const {
  if (options.lifeline_stdin && core.counts().connections == 0 &&
      core.now() < core.started_at() + options.net_setup_time)
    return true;
  auto const found = installed->discoverer.status();
  if (found.sources.empty() || found.first_round_over) return false;
  return found.now == discovery::status::state::idle || !installed->discoverer.awaited().empty();
}

// ---- the facade

runtime::runtime(runtime_options options) : parts_(std::make_unique<parts>(std::move(options), nullptr)) {
  install();
}

runtime::runtime(runtime_options options, io::asio::io_context& context)
    : parts_(std::make_unique<parts>(std::move(options), &context)) {
  install();
}

void runtime::install() {
  parts_->core.set_pool(std::bind_front(&parts::submit_blocking, parts_.get()),
                        [&p = *parts_](node::local_id id) { return p.pool && p.pool->cancel(id); });
  parts_->core.guard_thread(
      [&p = *parts_] { return !p.is_node_thread() && p.node_thread != std::thread::id(); });
  warn_of_slow_handlers(slow_handler_time);
  parts_->installed.emplace(
      door::install(parts_->core, parts_->program(),
                    {.pg_scopes = parts_->options.pg_scopes, .registry = parts_->options.registry}));
  face::install(parts_->subject());
  if (auto const& tls = parts_->options.tls; tls && tls->connection_age > base::duration::zero())
    hosts::renewal::install(parts_->core, parts_->installed->names, tls->connection_age);
  parts_->installed->scopes.set_clock(io::unix_ms);
  for (auto const& scope : parts_->options.scopes)
    parts_->installed->scopes.start(scope, parts_->options.scope);
  if (auto const& names = parts_->installed->names)
    names->sync_before_requests([&p = *parts_] { return p.expects_first_peers(); });
  parts_->look_up_for_discovery();
  if (parts_->options.epmd)
    parts_->installed->absences.set_epmd([&p = *parts_](std::string const& node) {
      if (!p.leaving) io::asio::co_spawn(p.context, p.look_for_lost_node(node), io::rethrow);
    });
  parts_->serve_membership();
  parts_->serve_election();
  functions().mark_built_in();
}

runtime::~runtime() {
  parts_->release_threads();
  parts_->pool.reset();           // Its jobs use what follows.
  if (!parts_->installed) return; // their end must not reach what is gone
  parts_->installed->discoverer.set_outside({});
  parts_->installed->election.stop();
  parts_->installed->membership.stop();
}

node::core& runtime::node() { return parts_->core; }
hosts::groups& runtime::groups() { return parts_->installed->groups; }
hosts::discoverer& runtime::discovery() { return parts_->installed->discoverer; }
hosts::membership& runtime::membership() { return parts_->installed->membership; }
hosts::election& runtime::election() { return parts_->installed->election; }
hosts::names& runtime::names() {
  base::check(parts_->installed->names.has_value(), "runtime: names() needs options.registry");
  return *parts_->installed->names;
}
void runtime::on_ready(std::function<void(ready_info const&)> told) {
  if (told) parts_->ready_handlers.push_back(std::move(told));
}
void runtime::on_event(std::function<void(io::event const&)> told) {
  if (told) parts_->event_handlers.push_back(std::move(told));
}
void runtime::on_reload(std::function<std::string()> reload) {
  if (reload) parts_->reload_handlers.push_back(std::move(reload));
}

etf::pid runtime::spawn_permanent(node::body run, std::string_view name, std::string_view initial_call) {
  auto pid = spawn(std::move(run), name, initial_call);
  node().find_process(pid)->vital = true;
  return pid;
}

run_result runtime::run() {
  auto& p = *parts_;
  if (!p.own_context) throw std::logic_error("a runtime on a shared io_context is started with start()");
  start({});
  p.context.run();
  return p.result;
}

void runtime::start(std::function<void(run_result const&)> ended) {
  auto& p = *parts_;
  if (p.own_context && ended)
    throw std::logic_error("a runtime without a shared io_context is started with run()");
  p.on_end = std::move(ended);
  p.running.emplace(p.context.get_executor());
  if (!p.check()) return;
  if (p.options.handle_signals) {
    p.watch_signals();
    p.watch_hangups();
  } else if (p.tls) {
    block_sigpipe();
  }
  if (p.options.lifeline_stdin && !p.watch_lifeline()) return;
  if (p.options.accept && !p.listen()) return;
  if (!p.options.metrics.empty() && !p.serve_face()) return;
  io::asio::co_spawn(p.context, p.start_up(), io::rethrow);
}

io::asio::awaitable<void> runtime::parts::start_up() {
  if (options.start_membership) co_await prepare_membership(options.membership);
  if (options.start_election && !options.election.state_dir.empty()) co_await read_election_state();
  if (leaving || !start_services()) co_return;
  if (options.accept && options.epmd)
    start_registration();
  else
    begin(etf::random_creation(io::entropy()));
}

bool runtime::parts::check() {
  if (!etf::is_node_text(options.name)) {
    fail(run_status::bad_name,
         fmt::format(
             "{} is not a valid node name; a node name is NAME@HOST, at most 255 characters, with one @",
             options.name.empty() ? "the empty string" : options.name));
    return false;
  }
  if (options.name.size() > own_name_bytes_max) {
    fail(run_status::bad_name, fmt::format("the node name has {} bytes; at most {} are allowed",
                                           options.name.size(), own_name_bytes_max));
    return false;
  }
  if (auto const why = base::find_wrong_in_own_name(options.name)) {
    fail(run_status::bad_name, *why);
    return false;
  }
  if (!cookie_problem.empty()) {
    fail(run_status::no_cookie, cookie_problem);
    return false;
  }
  if (auto const source = dialling_options().source;
      !options.dial_from.empty() && !(source && (is_companion() || io::is_of_this_machine(*source)))) {
    fail(run_status::bad_address,
         fmt::format("--dial-from {} is no IP address of this machine", options.dial_from));
    return false;
  }
  if (tls) {
    auto problem = dist::find_missing(*options.tls);
    if (problem.empty()) problem = tls->begin();
    if (!problem.empty()) {
      fail(run_status::bad_tls, "TLS: " + problem);
      return false;
    }
  }
  auto const wrong = options.discovery ? installed->discoverer.begin(*options.discovery) : std::nullopt;
  if (wrong) fail(run_status::bad_discovery, fmt::format("discovery, {}: {}", wrong->key, wrong->text));
  return !wrong;
}

bool runtime::parts::start_services() {
  if (options.start_membership)
    if (auto const wrong = installed->membership.start(options.membership)) {
      bool const socket = wrong->key == "socket";
      fail(socket ? run_status::address_in_use : run_status::bad_membership,
           fmt::format("membership{}: {}", socket ? "" : ", " + wrong->key, wrong->text));
      return false;
    }
  if (options.start_election)
    if (auto const wrong = installed->election.start(options.election)) {
      fail(run_status::bad_election, fmt::format("election, {}: {}", wrong->key, wrong->text));
      return false;
    }
  return true;
}

// A node whose name nobody elsewhere could dial need not be open to elsewhere. The spelling of other names does not say
// by which family they are dialled: `::` takes both.
io::asio::ip::address runtime::parts::listen_address(boost::system::error_code& ec) const {
  namespace ip = io::asio::ip;
  if (!options.listen.empty()) return ip::make_address(options.listen, ec);
  boost::system::error_code not_literal;
  auto const literal = ip::make_address(host(), not_literal);
  if (!not_literal && literal.is_loopback()) return literal;
  if (!not_literal && literal.is_v6()) return ip::address_v6::any();
  if (host() == "localhost") return ip::address_v4::loopback();
  if (!not_literal || !has_ipv6()) return ip::address_v4::any();
  return ip::address_v6::any();
}

// OTP takes a range from its bottom, so going down from the top leaves each VM of this host its usual port. The last resort is a
// port outside the range, because many VMs are given a single port although no firewall needs it.
std::vector<std::uint16_t> runtime::parts::ports_to_try() const {
  if (!options.epmd) return {io::fixed_port_of(options.name, options.port, options.companion_port)};
  std::vector<std::uint16_t> out;
  if (options.port == 0 && options.port_min != 0)
    for (auto next = std::max(options.port_min, options.port_max); next >= options.port_min; --next)
      out.push_back(next);
  out.push_back(options.port);
  return out;
}

bool runtime::parts::listen() {
  boost::system::error_code ec;
  auto const address = listen_address(ec);
  if (ec) {
    fail(run_status::bad_address,
         fmt::format("--listen {} is no IP address; give one of this machine's", options.listen));
    return false;
  }
  io::tcp::acceptor a(context);
  std::uint16_t tried = 0;
  for (auto const next : ports_to_try()) {
    tried = next;
    ec = listen_at(a, {address, tried});
    if (ec != io::asio::error::address_in_use) break;
  }
  if (ec) {
    bool const taken = ec == io::asio::error::address_in_use;
    fail(taken ? run_status::address_in_use : run_status::bad_address,
         fmt::format("cannot listen on {} port {}: {}; {}", address.to_string(), tried, ec.message(),
                     taken ? "stop what listens there, or choose another --port"
                           : "choose another --listen address"));
    return false;
  }
  port = a.local_endpoint().port();
  acceptor.emplace(std::move(a));
  if (tried == 0 && options.port_min != 0)
    tell({io::level::warning,
          "port_range",
          fmt::format("no port from {} to {} is free, so it listens on {}. Behind a firewall that opens only "
                      "that range, other hosts "
                      "cannot reach it: widen inet_dist_listen_max or --port-max, or give --port",
                      options.port_min, std::max(options.port_min, options.port_max), port),
          {}});
  return true;
}

// A node whose VM does not listen opens no port for other machines either, unless it is given an address.
bool runtime::parts::should_only_dial() const {
  boost::system::error_code ec;
  return !dialling_vm.empty() && options.listen.empty() && !listen_address(ec).is_loopback();
}

// OTP dials only the host in a node's name, so a node that only dials can confine its listener to loopback only
// while its VM is connected. Until then, the driver turns other machines away.
void runtime::parts::listen_for_vm(bool is_connected) {
  if (leaving || !acceptor || !core.options().only_dials) return;
  boost::system::error_code ec;
  auto const address = is_connected ? io::asio::ip::address_v4::loopback() : listen_address(ec);
  driver.stop();
  ec = listen_at(*acceptor, {address, port});
  if (!ec) return driver.serve(std::move(*acceptor));
  auto const text = fmt::format("cannot listen on {} port {}: {}", address.to_string(), port, ec.message());
  tell({io::level::error, "listen", text, {}});
}

otp::about runtime::parts::program() const {
  return {.version = std::string(version()),
          .net_tick_time = options.net_tick_time,
          .resident_bytes = [] { return os::own_memory().resident_bytes; },
          .os_pid = ::getpid(),
          .own_certificate = own_certificate()};
}

void runtime::parts::start_registration() {
  std::string const name(base::basename_of(options.name));
  registration = std::make_shared<io::registration>(
      context, name, port, options.kind, options.epmd_port,
      [this](io::registration::news news, std::uint32_t creation, std::string const& detail) {
        on_registration(news, creation, detail);
      });
  registration->start();
}

void runtime::parts::on_registration(io::registration::news news, std::uint32_t creation,
                                     std::string const& detail) {
  using what = io::registration::news;
  switch (news) {
  case what::registered: return begin(creation);
  case what::refused:
    return fail(
        run_status::name_taken,
        fmt::format("epmd on port {} refused the name {}: {}; stop the other node, or choose another name",
                    options.epmd_port, options.name, detail));
  case what::unreachable:
    return fail(run_status::no_epmd,
                fmt::format("no epmd on this machine ({}); start it with `epmd -daemon`, give its "
                            "port with --epmd-port, or run with --no-epmd",
                            detail));
  case what::lost: return tell({io::level::warning, "epmd_lost", "epmd went away; registering again", {}});
  case what::registered_again:
    return tell({io::level::notice, "epmd_back", "registered with epmd again", {}});
  }
}

void runtime::parts::begin(std::uint32_t creation) {
  if (leaving) return;
  started = true;
  node_thread = std::this_thread::get_id();
  if (auto const text = core.functions().describe_duplicates(); !text.empty())
    tell({io::level::error, "duplicate_function", text, {}});
  core.start(creation, io::now());
  if (acceptor) {
    driver.serve(std::move(*acceptor));
    serve_owner();
    io::asio::co_spawn(context, look_at_own_host(), io::rethrow);
  }
  if (options.accept || own_context)
    io::asio::co_spawn(context, io::trim_memory_after_bursts(core.counts()), io::rethrow);
  driver.settle();
  if (keys_watch) io::asio::co_spawn(context, read_keys(keys_path), io::rethrow); // the start took a while
  if (options.accept && !options.lifeline_stdin) {
    manager.emplace(context);
    if (auto const problem = manager->ready(fmt::format("{} listens on port {}", options.name, port)))
      tell({io::level::warning, "service_manager", *problem, {}});
  }
  if (result.status != run_status::left) return; // A permanent process has failed at once.
  for (auto const& handler : std::exchange(ready_handlers, {})) handler({.port = port, .creation = creation});
  io::asio::post(context, [this] { run_posted(); });
}

void runtime::parts::serve_owner() {
  auto token = io::new_owner_token();
  installed->requests.set_owner_token(token);
  core.set_owner_token(token);
  auto const warn = [this](std::string const& why) { tell({io::level::warning, "owner_socket", why, {}}); };
  if (auto const opened = io::owner_socket::open(context, options.name, port, std::move(token), warn);
      !opened)
    warn(opened.error());
  if (!tls) return;
  takes_commands = std::make_shared<bool>();
  auto take = [this, wanted = std::weak_ptr(takes_commands)](io::tcp::socket socket) {
    if (!wanted.expired()) driver.serve_owner(std::move(socket));
  };
  if (auto const opened = io::owner_socket::open_for_commands(context, options.name, port, std::move(take));
      !opened)
    warn(opened.error());
}

// Others dial the host of this node's name. That it leads elsewhere may be meant, where something forwards the port;
// most often it is a mistake, and nobody ever comes. A host that nobody knows yet may be published later.
io::asio::awaitable<void> runtime::parts::look_at_own_host() {
  auto const there = (co_await io::resolve(host(), dns())).addresses;
  boost::system::error_code ec;
  auto const ours = listen_address(ec);
  bool const heard = std::any_of(there.begin(), there.end(), [&](auto const& a) {
    return ours.is_unspecified() ? io::is_of_this_machine(a) : a == ours;
  });
  if (heard || there.empty()) co_return;
  tell(
      {io::level::warning,
       "own_host",
       fmt::format(
           "the name {} leads others to {}, where this node does not listen; unless something there forwards "
           "port {} to it, give it a --name with an address of this machine{}",
           options.name, there.front().to_string(), port,
           ours.is_unspecified() ? "" : ", or another --listen"),
       {{"address", there.front().to_string()}}});
}

void runtime::parts::watch_signals() {
  for (int const number : {SIGTERM, SIGINT}) signals.add(number);
  // A closed socket or log pipe is an error value. Child programs would inherit SIG_IGN, but not a handler.
  (void)std::signal(SIGPIPE, [](int) {});
  signals.async_wait([this](boost::system::error_code ec, int number) {
    if (ec) return;
    tell({io::level::notice, "leaving", number == SIGINT ? "interrupted" : "asked to stop", {}});
    if (number == SIGTERM && lifeline_open && installed->application.vm())
      io::asio::co_spawn(context, outlast_vm(), io::rethrow);
    else if (number == SIGTERM && started && options.drain_time > base::duration())
      drain();
    else
      leave();
    watch_further_signals(io::now());
  });
}

void runtime::parts::drain() {
  if (manager) manager->stopping(options.drain_time);
  enter([&] { installed->drainer.begin(options.drain_time, [this](auto const& left) { drained(left); }); });
}

// A service manager sends the signal to all processes of a unit. Then the VM still gives away what it has, by this node, and ends
// itself: so does our lifeline. If it does neither for some seconds, only this node was meant, or the VM needs it no more.
io::asio::awaitable<void> runtime::parts::outlast_vm() {
  auto const since = installed->drainer.draining_since(); // the VM may have been quicker
  bool const before = since && *since + vm_stops_within < io::now();
  io::asio::steady_timer pause(context);
  auto const until = io::now() + vm_stops_within;
  while (io::now() < until || (!before && installed->drainer.draining())) {
    pause.expires_after(std::chrono::milliseconds(20));
    (void)co_await pause.async_wait(io::as_result);
    if (leaving) co_return;
  }
  leave();
}

// Who asks again wants the end at once. A service manager and a script that both hand on the same signal ask once.
void runtime::parts::watch_further_signals(base::time_point first) {
  signals.async_wait([this, first](boost::system::error_code ec, int) {
    if (ec) return;
    if (io::now() < first + same_signal) return watch_further_signals(first);
    fail(run_status::failed, "it was asked again to stop, and ended before it had left");
  });
}

// By a supervisor it is sent to have files read again; where a terminal has gone, it is sent to end what ran there. A
// command (without `accept`) ends by it as any program does.
void runtime::parts::watch_hangups() {
  if (!options.accept || ::isatty(STDERR_FILENO) == 1) return;
  hangups.add(SIGHUP);
  hangups.async_wait([this](boost::system::error_code ec, int) {
    if (ec) return;
    reload();
    watch_hangups();
  });
}

void runtime::parts::reload() {
  std::vector<std::string> done;
  if (tls) {
    tls->reload();
    done.emplace_back("the certificates");
  }
  if (keys_watch) {
    io::asio::co_spawn(context, read_keys(keys_path), io::rethrow);
    done.emplace_back("the membership keys");
  }
  if (desk && !options.metrics_token_file.empty()) {
    if (auto token = io::read_access_token(options.metrics_token_file)) {
      desk->access().set_token(std::move(*token));
      done.emplace_back("the token for metrics");
    } else {
      tell({io::level::warning,
            "reloaded",
            fmt::format("the token for metrics stays: {}", token.error()),
            {}});
    }
  }
  bool asks = false;
  enter([&] { asks = installed->discoverer.refresh([](discovery::result const&) {}); });
  if (asks) done.emplace_back("the sources of discovery");
  std::string more;
  for (auto const& handler : reload_handlers)
    if (auto const text = handler(); !text.empty()) more += "; " + text;
  tell({io::level::notice,
        "reloaded",
        fmt::format("asked to read again: {}{}{}", done.empty() ? "there is no file to be read" : "",
                    fmt::join(done, ", "), more),
        {}});
}

// In the middle of a step of the node: it leaves behind that.
void runtime::parts::drained(std::vector<std::string> const& left) {
  if (!left.empty())
    tell({io::level::warning,
          "drained",
          fmt::format("it leaves all the same: {}", fmt::join(left, "; ")),
          {}});
  io::asio::post(context, [this] { leave(); });
}

void runtime::parts::leave() {
  if (std::exchange(leaving, true)) return;
  close_posts();
  if (manager) manager->stopping();
  if (!started || !installed->election.status().is_needed) return close_down();
  enter(
      [this] { installed->election.depart([this] { io::asio::post(context, [this] { close_down(); }); }); });
}

void runtime::parts::close_down() {
  if (registration) registration->stop();
  driver.stop();
  if (web) web->stop();
  if (started) {
    core.wake(io::now());
    flush_senders(nullptr);
    installed->absences.announce_end(result.status == run_status::left ? swim::condition::stopped
                                                                       : swim::condition::crashed);
    installed->election.stop(); // their last words, before their processes end
    installed->membership.stop();
    installed->scopes.stop_all();
    core.leave(io::now());
  }
  driver.settle();
  leave_until = io::now() + leave_time;
  wait_until_closed();
}

// Last words are being written; they have their own, shorter, time.
void runtime::parts::wait_until_closed() {
  if (driver.idle() || io::now() >= leave_until) return end();
  leave_timer.expires_after(std::chrono::milliseconds(1));
  leave_timer.async_wait([this](boost::system::error_code ec) {
    if (!ec) wait_until_closed();
  });
}

} // namespace remora
