#include "io/runtime_parts.hpp"

#include "base/node_name.hpp"
#include "io/https.hpp"
#include "io/resolve.hpp"
#include "io/silence.hpp"

#include <fmt/format.h>

#include <unistd.h>

namespace remora {

namespace {
constexpr auto host_listing_time = std::chrono::seconds(2);
constexpr auto own_address_pause_min = std::chrono::seconds(1);
constexpr auto own_address_pause_max = std::chrono::seconds(4);
} // namespace

void runtime::parts::look_up_for_discovery() {
  auto& d = installed->discoverer;
  lookups.emplace(
      context, files,
      io::lookup_options{.own_host = host(),
                         .epmd_port = options.epmd_port,
                         .allowed_users = options.discovery_users.empty() ? io::users{::geteuid()}
                                                                          : options.discovery_users,
                         .turns = &turns,
                         .first = &vm_resolver},
      io::lookups::listeners{
          .answered = [this, &d](discovery::question_id id,
                                 discovery::answer a) { enter([&] { d.answered(id, std::move(a)); }); },
          .changed = [this, &d](discovery::question_id id) { enter([&] { d.changed(id); }); },
          .packet =
              [this, &d](discovery::question_id id, std::string bytes, std::string from) {
                enter([&] { d.packet(id, std::move(bytes), std::move(from)); });
              }});
  d.set_outside(
      {.ask = [this](discovery::question_id id, discovery::question const& q,
                     std::vector<std::string> const& servers) { lookups->begin(id, q, servers); },
       .forget = [this](discovery::question_id id) { lookups->forget(id); },
       .send = [this](discovery::question_id id, std::string const& bytes) { lookups->send(id, bytes); },
       .fill_in = io::fill_in_service_account,
       .unix_ms = io::unix_ms,
       .find_wrong = [this](hosts::discovery_settings const& s) -> std::optional<discovery::wrong_option> {
         for (auto const& server : s.dns_servers)
           if (auto const checked = io::read_dns_server(server); !checked)
             return discovery::wrong_option{.key = "dns_servers", .text = checked.error()};
         if (!options.kind.empty() && s.core.who == discovery::side::app)
           return discovery::wrong_option{.key = "side",
                                          .text = "must not be app together with cluster_id or require: who "
                                                  "asks others for theirs is this node"};
         return std::nullopt;
       },
       .boot_id = io::entropy,
       .is_silent = [this](std::string const& subject) { return io::is_silent(context, subject); }});
}

void runtime::parts::serve_membership() {
  auto& m = installed->membership;
  m.set_defaults(options.membership);
  // Membership that the command line has started has chosen its address without the VM.
  installed->application.observe([this](hosts::application::change what, std::string const&) {
    if (what == hosts::application::change::here && own_address && installed->application.uses_ipv6())
      look_up_own_address_again();
  });
  m.set_outside({.prepare =
                     [this](hosts::membership_settings const& s, std::function<void()> then) {
                       io::asio::co_spawn(context, prepare_membership(s),
                                          [this, then = std::move(then)](std::exception_ptr problem) {
                                            io::rethrow(problem);
                                            enter(then);
                                          });
                     },
                 .open = [this](hosts::membership_settings const& s) { return open_membership(s); },
                 .close =
                     [this] {
                       if (auto const socket = std::exchange(datagrams, nullptr)) socket->close();
                       keys_watch.reset();
                     },
                 .send =
                     [this](swim::address const& to, std::string_view bytes) {
                       if (datagrams) datagrams->send(to, bytes);
                     },
                 .read_keys =
                     [this](std::string const& path) {
                       return keys && keys->first == path ? keys->second : io::read_keys(path);
                     },
                 .unix_ms = io::unix_ms,
                 .boot_id = io::entropy});
}

io::asio::awaitable<runtime::parts::keys_found> runtime::parts::load_keys(std::string path) {
  auto const read = [path] { return io::read_keys(path); };
  co_return co_await files.run(path, read);
}

io::asio::awaitable<void> runtime::parts::prepare_membership(hosts::membership_settings s) {
  keys.reset();
  if (!s.key_file.empty()) {
    auto found = co_await load_keys(s.key_file);
    keys.emplace(s.key_file, std::move(found));
  }
  if (core.options().only_dials) co_return;
  boost::system::error_code ec;
  auto const own = io::own_address(s.address, listen_address(ec), host());
  if (!own || *own) co_return;
  auto const resolver = dns();
  auto found =
      co_await io::look_up_own_address(host(), resolver, is_companion(), installed->application.uses_ipv6());
  if (!io::is_for_others(found) && is_companion()) {
    if (!found) {
      tell({io::level::warning, "own_host", "membership uses loopback for now: " + found.error(), {}});
      found = io::this_machine().front();
    }
    look_up_own_address_again();
  }
  own_address.emplace(std::move(found));
}

void runtime::parts::look_up_own_address_again() {
  if (!std::exchange(awaits_own_address, true)) io::asio::co_spawn(context, await_own_address(), io::rethrow);
}

// Members learn a node's address when it joins, so membership restarts once the network has given it one.
io::asio::awaitable<void> runtime::parts::await_own_address() {
  io::asio::steady_timer timer(context);
  for (auto pause = own_address_pause_min; !leaving; pause = std::min(2 * pause, own_address_pause_max)) {
    timer.expires_after(pause);
    (void)co_await timer.async_wait(io::as_result);
    auto const resolver = dns();
    auto found =
        co_await io::look_up_own_address(host(), resolver, false, installed->application.uses_ipv6());
    if (leaving || !started || !io::is_for_others(found)) continue;
    bool const is_news = !own_address || *own_address != found;
    own_address.emplace(std::move(found));
    if (is_news) enter([this] { installed->membership.reopen(); });
    break;
  }
  awaits_own_address = false;
}

base::result<swim::address, std::string>
runtime::parts::open_membership(hosts::membership_settings const& s) {
  auto opened = core.options().only_dials ? swim::address{} : open_datagrams(s);
  if (!opened) return opened;
  keys_path = s.key_file;
  if (!s.key_file.empty())
    keys_watch.emplace(context.get_executor(), files, s.key_file, [this, path = s.key_file] {
      io::asio::co_spawn(context, read_keys(path), io::rethrow);
    });
  return opened;
}

base::result<swim::address, std::string> runtime::parts::open_datagrams(hosts::membership_settings const& s) {
  using opening = base::result<swim::address, std::string>;
  boost::system::error_code ec;
  auto const address = listen_address(ec);
  auto const known = io::own_address(s.address, address, host());
  if (!known) return opening(boost::system::in_place_error, known.error());
  if (!*known && !own_address)
    return opening(boost::system::in_place_error, "the host of this node's name was not looked up yet");
  if (!*known && !*own_address) return opening(boost::system::in_place_error, own_address->error());
  auto const own = *known ? **known : **own_address;
  auto& m = installed->membership;
  auto const open = [&](std::uint16_t at) {
    return io::datagram_socket::open(context, {.listen = address, .port = at},
                                     [this, &m](std::string_view bytes, swim::address const& from) {
                                       enter([&] { m.packet(bytes, from); });
                                     });
  };
  auto opened = open(s.port != 0 ? s.port : port);
  // Of a number that the system has chosen for the distribution only that port is free. Nobody counts on it, and others are
  // told the address.
  if (s.port == 0)
    for (auto const other : ports_to_try())
      if (!opened) opened = open(other);
  if (!opened) return opening(boost::system::in_place_error, opened.error());
  datagrams = std::move(*opened);
  return opening(boost::system::in_place_value, io::to_swim(own, datagrams->port()));
}

// They have changed; whoever watches no more does not want them either.
io::asio::awaitable<void> runtime::parts::read_keys(std::string path) {
  auto found = co_await load_keys(path);
  if (!keys_watch || !started) co_return; // begin() reads them again
  if (found && keys && keys->first == path && keys->second && *keys->second == *found) co_return;
  if (found) keys.emplace(path, found);
  enter([&] { installed->membership.keys(std::move(found)); });
}

void runtime::parts::serve_election() {
  auto& e = installed->election;
  auto const path = [this](std::string const& dir) { return io::state_files::path_of(dir, options.name); };
  e.set_defaults(options.election);
  using content = io::state_files::content;
  e.set_outside(
      {.prepare =
           [this, path](std::string const& dir, std::function<void()> then) {
             state_files.read(path(dir), [this, dir, then = std::move(then)](content found) {
               election_state.emplace(dir, std::move(found));
               if (started)
                 enter(then);
               else
                 then();
             });
           },
       .read =
           [this](std::string const& dir) {
             auto const found = std::exchange(election_state, std::nullopt);
             return found && found->first == dir
                        ? found->second
                        : content(boost::system::in_place_error,
                                  fmt::format("the state in {} was not read yet", dir));
           },
       .set_aside = [this, path](std::string const& dir) { state_files.set_aside(path(dir)); },
       .write =
           [this, path](std::string const& dir, std::string bytes,
                        std::function<void(std::optional<std::string>)> done) {
             state_files.write(path(dir), std::move(bytes),
                               [this, done = std::move(done)](std::optional<std::string> problem) {
                                 enter([&] { done(std::move(problem)); });
                               });
           },
       .entropy = io::entropy,
       .unix_ms = io::unix_ms,
       .fill_in_service_account = io::fill_in_api_access,
       .call_api =
           [this](hosts::api_request request, std::function<void(hosts::api_answer)> done) {
             io::asio::co_spawn(context, call_api(std::move(request), std::move(done)), io::rethrow);
           },
       .list_host =
           [this](std::string host, std::function<void(hosts::host_listing)> done) {
             io::asio::co_spawn(context, list_host_in_time(std::move(host), std::move(done)), io::rethrow);
           },
       .run_sql = std::bind_front(&parts::run_sql, this),
       .find_wrong_url = [](std::string const& url) { return io::find_wrong_postgres_url(url); }});
}

// On a context that the caller shares, a statement can outlive the node.
void runtime::parts::run_sql(std::string const& url, hosts::sql_statement statement,
                             std::function<void(hosts::sql_result)> done) {
  if (std::exchange(database_url, url) != url || !*database) database->emplace(context, url);
  (*database)->run(std::move(statement),
                   [this, alive = std::weak_ptr(database), done = std::move(done)](hosts::sql_result answer) {
                     if (!alive.expired()) enter([&] { done(std::move(answer)); });
                   });
}

io::asio::awaitable<hosts::host_listing> runtime::parts::list_host(std::string host) {
  hosts::host_listing out;
  if (!options.epmd) co_return out;
  auto const own_id = dist::cluster_id_of(options.kind);
  auto const all = co_await io::names(host, options.epmd_port, dns());
  out.problem = all.error;
  for (auto const& one : all.names) {
    auto const found = co_await io::lookup(one.name + "@" + host, options.epmd_port, dns());
    if (found.port == 0 && found.word != "not_registered") out.problem = found.error;
    auto const id = dist::cluster_id_of(found.kind.value_or(dist::kind()));
    out.nodes.push_back(
        {.name = one.name,
         .is_remora = found.is_remora || one.name.ends_with(base::companion_suffix),
         .has_same_id = id.empty() || own_id.empty() ? std::nullopt : std::optional(id == own_id)});
  }
  co_return out;
}

// It only asks epmd, because a dial would undo a disconnection that was meant.
io::asio::awaitable<void> runtime::parts::look_for_lost_node(std::string node) {
  using namespace io::asio::experimental::awaitable_operators;
  constexpr auto epmd_notices_within = std::chrono::milliseconds(300);
  io::asio::steady_timer timer(context, epmd_notices_within);
  (void)co_await timer.async_wait(io::as_result);
  if (leaving || core.connected(node)) co_return;
  timer.expires_after(host_listing_time);
  auto lookup = io::lookup(node, options.epmd_port, dns());
  auto const first = co_await (std::move(lookup) || timer.async_wait(io::as_result));
  auto const* const found = std::get_if<io::lookup_result>(&first);
  if (found == nullptr || leaving) co_return;
  // A sidecar's VM may have started epmd in its own container, and has then taken it along.
  if (found->word == "not_registered" || (found->word == "no_epmd" && core.is_owner(etf::atom(node))))
    enter([&] { installed->absences.is_not_registered(node); });
}

io::asio::awaitable<void> runtime::parts::list_host_in_time(std::string host,
                                                            std::function<void(hosts::host_listing)> done) {
  using namespace io::asio::experimental::awaitable_operators;
  co_await io::asio::post(context, io::asio::use_awaitable);
  io::asio::steady_timer limit(context, host_listing_time);
  auto listing = list_host(host);
  auto first = co_await (std::move(listing) || limit.async_wait(io::as_result));
  auto* const said = std::get_if<hosts::host_listing>(&first);
  hosts::host_listing const late{.problem = fmt::format("epmd on {} did not list its nodes in time", host)};
  enter([&] { done(said != nullptr ? *said : late); });
}

io::asio::awaitable<void> runtime::parts::call_api(hosts::api_request asked,
                                                   std::function<void(hosts::api_answer)> done) {
  using namespace io::asio::experimental::awaitable_operators;
  co_await io::asio::post(context, io::asio::use_awaitable);
  io::https_request const request{.server = asked.where.server,
                                  .target = asked.where.target,
                                  .token_file = asked.where.token_file,
                                  .ca_file = asked.where.ca_file,
                                  .dns = dns(),
                                  .method = asked.method,
                                  .json = asked.body};
  io::asio::steady_timer limit(context, asked.timeout);
  auto calling = io::get_https(request, files);
  auto first = co_await (std::move(calling) || limit.async_wait(io::as_result));
  auto* const said = std::get_if<io::https_answer>(&first);
  discovery::failed const late{.why = discovery::cause::timeout,
                               .text = request.server + " did not answer in time"};
  enter([&] { done(said != nullptr ? std::move(*said) : late); });
}

io::asio::awaitable<void> runtime::parts::read_election_state() {
  io::asio::steady_timer read(context, io::asio::steady_timer::time_point::max());
  bool done = false;
  installed->election.prepare(options.election, [&] {
    done = true;
    read.cancel();
  });
  while (!done) co_await read.async_wait(io::as_result);
}

} // namespace remora
