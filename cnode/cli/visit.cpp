#include "cli/visit.hpp"

#include "base/node_name.hpp"
#include "base/utf8.hpp"
#include "cli/log.hpp"
#include "cli/output.hpp"
#include "etf/json.hpp"
#include "etf/print.hpp"
#include "etf/reader.hpp"
#include "face/services.hpp"
#include "io/clock.hpp"
#include "io/cookie.hpp"
#include "io/epmd.hpp"
#include "io/listeners.hpp"
#include "io/owner_socket.hpp"
#include "io/runtime.hpp"
#include "io/tls.hpp"
#include "io/visitor_name.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <chrono>
#include <cstdio>
#include <set>
#include <unistd.h>
#include <utility>

namespace remora::cli {

namespace {

void put_line(std::string const& text) { write_output(text + "\n"); }

} // namespace

void print_line(std::string const& text) { put_line(base::to_line(text)); }

int print_term(client_options const& o, etf::view term) {
  auto const text = o.json ? etf::to_json(term) : etf::print(term, {.bytes_max = etf::json_bytes_max});
  if (o.json)
    put_line(text); // it has its own escapes
  else
    print_line(text);
  etf::reader levels({.depth_max = etf::print_depth_max});
  if (text.size() < etf::json_bytes_max && levels.validate(term.bytes(), {})) return exit_ok;
  return refused(fmt::format(
      "the output is truncated: `...` replaces whatever is nested deeper than {} or beyond {} MiB",
      etf::print_depth_max, etf::json_bytes_max >> 20U));
}

int refused(std::string const& why, exit_code code) {
  complain(why);
  return code;
}

base::duration timeout_of(client_options const& o) {
  return std::chrono::milliseconds(static_cast<std::int64_t>(o.timeout * 1000));
}

bool run_for(client_options const& o, std::function<io::asio::awaitable<void>()> const& work) {
  io::asio::io_context context;
  bool done = false;
  io::asio::co_spawn(
      context,
      [&]() -> io::asio::awaitable<void> {
        co_await work();
        done = true;
      },
      io::rethrow);
  context.run_for(std::chrono::duration_cast<std::chrono::milliseconds>(timeout_of(o)));
  return done;
}

// {error, {exception, undef, [{M,F,A,[]}]}} and its kin as a sentence.
std::string why_failed(std::string const& what, etf::view reason) {
  return fmt::format("{} failed: {}", what, etf::print(reason));
}

bool is_raised(etf::view reason, std::string_view error) {
  auto const outer = reason.tuple<2>();
  if (!outer) return false;
  auto const inner = (*outer)[1].tuple<3>();
  return inner && (*inner)[1].is_atom(error);
}

bool is_undefined(etf::view reason) { return is_raised(reason, "undef"); }

node::task<node::call_result> ask_presence(node::self me, client_options const& o, std::string const& node) {
  auto const request = etf::make(etf::tup(etf::am("is_auth"), me.node().name()));
  co_return co_await me.call(node::destination("net_kernel", node), request, timeout_of(o));
}

node::task<node::call_result> ask_door(node::self me, client_options const& o, std::string const& node,
                                       etf::term request) {
  co_return co_await me.call(node::destination("remora", node), std::move(request), timeout_of(o));
}

std::optional<etf::view> value_of(node::call_result const& answer) {
  if (!answer) return std::nullopt;
  auto const pair = (*answer)->tuple<2>();
  return pair && (*pair)[0].is_atom("ok") ? std::optional((*pair)[1]) : std::nullopt;
}

namespace {

// Asks epmd for the node's port, where none was given; the error is a sentence.
base::result<std::string, std::string> owner_token(client_options const& o, std::string const& node) {
  if (o.port != 0) return io::ask_owner_token(node, o.port);
  io::lookup_result found;
  found.error = fmt::format("epmd did not report within {} s where {} listens", o.timeout, node);
  run_for(o, [&]() -> io::asio::awaitable<void> {
    found = co_await io::lookup(node, io::epmd_port_of(o.epmd_port), io::dns_options());
  });
  if (!found.error.empty()) return {boost::system::in_place_error, found.error};
  return io::ask_owner_token(node, found.port);
}

} // namespace

int ask_as_owner(client_options const& o, std::string const& node, etf::term const& request,
                 base::duration time, std::function<int(node::call_result const&)> const& say) {
  auto const token = owner_token(o, node);
  if (!token) return refused(token.error() + ". For a VM, name its companion, such as app_remora@HOST");
  visit one(o, node);
  one.outlast_expiry();
  return one.run([&](node::self me) -> node::task<int> {
    auto const owned = etf::make(etf::tup(etf::am("owner"), *token, *request));
    co_return say(co_await me.call(node::destination("remora", node), owned, time));
  });
}

base::result<void, std::string> find_node_here(client_options& o, std::string& node) {
  auto const all = io::nodes_here();
  if (all.size() == 1) {
    node = all.front().node;
    o.port = all.front().port;
    return {boost::system::in_place_value};
  }
  std::vector<std::string> names;
  for (auto const& one : all) names.push_back(one.node);
  return {boost::system::in_place_error,
          all.empty()
              ? std::string("this user has no remora node running on this machine")
              : fmt::format("several nodes are running here; name one of: {}", fmt::join(names, ", "))};
}

namespace {

// Of several lines, and not for this terminal to obey.
void print_foreign(std::string_view text) {
  while (true) {
    auto const end = text.find_first_of("\n\t");
    std::fputs(base::to_line(text.substr(0, end)).c_str(), stderr);
    if (end == std::string_view::npos) return;
    std::fputc(text[end], stderr);
    text.remove_prefix(end + 1);
  }
}

visit::failure classify(node::no_connection const& why) {
  if (why.word == node::closed_unanswered) return visit::failure::unanswered;
  switch (why.cause) {
  case dist::failure_cause::needs_tls: return visit::failure::needs_tls;
  case dist::failure_cause::tls_refused: return visit::failure::refused;
  case dist::failure_cause::tls_expired: return visit::failure::expired;
  default: return visit::failure::other;
  }
}

} // namespace

int visit::run(std::function<node::task<int>(node::self)> const& work, exit_code interrupted) {
  int code = attempt(work, interrupted, false);
  if (!has_tried_ || connected_) return code;
  cause_ = classify(unreached_);
  if (cause_ == failure::expired && outlasts_expiry_) {
    outlasted_ = std::exchange(why_, {});
    code = attempt(work, interrupted, true);
    if (!has_tried_ || connected_) return code;
    if (unreached_.cause == dist::failure_cause::no_owner_socket)
      why_ = outlasted_;
    else
      cause_ = failure::other;
  }
  if (!failed_) return refused(no_connection());
  failed_(no_connection());
  return exit_failed;
}

int visit::attempt(std::function<node::task<int>(node::self)> const& work, exit_code interrupted,
                   bool by_owner_socket) {
  has_tried_ = false;
  if (!etf::is_node_text(node_))
    return refused(fmt::format("{} is not a valid node name; a node name is NAME@HOST", node_), exit_usage);
  auto cookie = io::find_cookie(options_.cookie_file);
  if (!cookie) return refused(cookie.error(), exit_usage);
  auto tls = read_tls(options_.tls);
  if (!tls) return refused(tls.error(), exit_usage);
  over_tls_ = tls->has_value();
  // The side that connects proves itself first, and any user of this machine can register a name that is free.
  std::set<std::uint32_t> users{::geteuid(), 0};
  if (!options_.allow_user.empty()) {
    auto const user = io::find_user(options_.allow_user);
    if (!user) return refused("--allow-user: " + user.error(), exit_usage);
    users.insert(*user);
  }
  // Under TLS a node admits a name only with a certificate for its host.
  auto const certified = *tls ? io::own_hosts(**tls) : std::vector<std::string>();
  own_host_ = dist::provable_host(certified, base::host_of(node_));
  io::visitor_name const own_name(own_host_);
  runtime us({.name = own_name.text(),
              .cookie = *cookie,
              .hidden = true,
              .port = options_.port,
              .accept = false,
              .epmd = options_.port == 0,
              .epmd_port = options_.epmd_port,
              .tls = std::move(*tls),
              .net_setup_time = timeout_of(options_),
              .pg_scopes = {},
              .registry = {},
              .listener_users = users,
              .is_command = true,
              .dials_owner_socket = by_owner_socket});
  us.warn_of_slow_handlers({});
  us.on_event([this](io::event const& e) { hear(e); });
  int code = interrupted;
  us.spawn([&](node::self me) -> node::task<> {
    try {
      auto const reached = co_await me.reach(etf::atom(node_));
      connected_ = reached.has_value();
      if (connected_) code = co_await work(me);
      else
        unreached_ = reached.error();
    } catch (std::exception const& e) { // Otherwise only this process would end, and the command would hang.
      code = refused(e.what());
    }
    us.stop();
  });
  if (auto const ended = us.run(); ended.status == run_status::bad_tls)
    return refused(ended.detail, exit_usage);
  has_tried_ = true;
  return code;
}

void visit::hear(io::event const& e) {
  if (e.name == "output") {
    print_foreign(e.text); // what a called function prints is not its result
    return;
  }
  if (e.name != "handshake_failed" && e.name != "dial_failed") return;
  if (!why_.empty()) return; // the first cause
  for (auto const& [key, value] : e.fields)
    if ((key == "reason" || key == "detail") && !value.empty() && value != node::closed_unanswered)
      why_ += (why_.empty() ? "" : ": ") + value;
}

std::string visit::no_connection() const {
  auto text =
      fmt::format("cannot connect to {}: {}", node_, why_.empty() ? "it did not answer in time" : why_);
  bool const is_closed = unreached_.word == "handshake_closed";
  if (cause_ == failure::unanswered && !over_tls_)
    text += " (see --dist-tls-optfile)";
  else if (is_closed && is_cookie_trusted_ && cause_ == failure::other)
    text =
        fmt::format("{} closed the connection during the handshake, although its VM answers; the VM may be "
                    "replacing it, so try again",
                    node_);
  else if (is_closed && unreached_.cause != dist::failure_cause::tls_failed)
    text = fmt::format("{} closed the connection during the handshake; most likely its cookie differs from "
                       "this one: check --cookie-file, REMORA_COOKIE or ~/.erlang.cookie{}",
                       node_, over_tls_ ? "" : "; or it speaks TLS, which needs --dist-tls-optfile");
  if (unreached_.word == dist::name_of(dist::handshake_error::not_allowed))
    text = fmt::format("{} does not admit this command, and its log says why. Name a remora node, such as "
                       "the VM's companion, and run the command on its host, as its user or as root. "
                       "Otherwise net_kernel:allow/1 in the VM must list the host {}{}",
                       node_, own_host_, over_tls_ ? ", and the VM must accept the certificate" : "");
  return text;
}

node::task<std::optional<std::string>> companion_of(node::self me, client_options const& o,
                                                    std::string node) {
  auto const none = etf::make(std::vector<int>{});
  auto const answer = co_await me.rpc(etf::atom(node), "remora_state", "incarnation", none, timeout_of(o));
  auto const pair = answer ? (*answer)->tuple<2>() : std::nullopt;
  auto const name = pair ? (*pair)[0].atom_text() : std::nullopt;
  if (!name || *name == "nonode@nohost") co_return std::nullopt; // That is a standalone VM.
  co_return std::string(*name);
}

node::task<etf::term> services_of_companion(node::self me, client_options const& o, std::string node) {
  auto const none = etf::make(std::vector<int>{});
  auto const time = timeout_of(o) + face::service_time;
  auto const answer = co_await me.rpc(etf::atom(node), "remora", "services", none, time);
  co_return answer ? *answer : none;
}

client_options options_for_companion(client_options o, std::string const& companion) {
  if (std::exchange(o.port, 0) != 0)
    for (auto const& one : io::nodes_here())
      if (one.node == companion) o.port = one.port;
  return o;
}

int visit_companion(client_options const& o, std::string& node,
                    std::function<node::task<int>(node::self)> const& work, exit_code interrupted,
                    std::string const& own_service) {
  std::optional<std::string> companion;
  int const code = visit(o, node).run(
      [&](node::self me) -> node::task<int> {
        companion = co_await companion_of(me, o, node);
        if (companion && !own_service.empty()) {
          auto const name = etf::make(etf::lst(etf::am(own_service)));
          auto const pid = co_await me.rpc(etf::atom(node), "erlang", "whereis", name, timeout_of(o));
          if (pid && !(*pid)->is_atom("undefined")) companion.reset();
        }
        if (companion) co_return exit_ok;
        co_return co_await work(me);
      },
      interrupted);
  if (!companion) return code;
  node = *companion;
  auto const onward = options_for_companion(o, node);
  visit second(onward, node);
  second.trust_cookie();
  return second.run(work, interrupted);
}

std::string lacks_companion(std::string const& node) {
  return fmt::format("{} is not a remora node, and has no companion", node);
}

} // namespace remora::cli
