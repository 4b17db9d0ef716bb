// remora status: what a node says of itself, for people, as JSON, or again each second; with --all what its whole cluster
// says, and where it disagrees.
#include "cli/status.hpp"

#include "cli/output.hpp"
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "face/reading.hpp"
#include "face/record.hpp"
#include "face/screen.hpp"
#include "face/services.hpp"
#include "face/views.hpp"

#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <string_view>
#include <sys/ioctl.h>
#include <unistd.h>

namespace remora::cli {

using etf::am;
using etf::make;

face::terminal this_terminal() {
  if (::isatty(STDOUT_FILENO) != 1) return {};
  face::terminal out;
  char const* const kind = std::getenv("TERM");
  char const* const plain = std::getenv("NO_COLOR"); // no-color.org: whatever it says
  out.colours = (plain == nullptr || *plain == '\0') && kind != nullptr && std::string_view(kind) != "dumb";
  winsize size{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0) out.width = size.ws_col, out.height = size.ws_row;
  return out;
}

namespace {

constexpr auto look_again = std::chrono::seconds(1);
constexpr std::size_t default_width = 80; // Of output that goes to a pipe or a file.

// Only a VM's companion knows them. The result is empty if there is none, or it does not answer.
node::task<etf::term> singletons_of_vm(node::self me, client_options const& o, std::string const& vm) {
  auto const companion = co_await companion_of(me, o, vm);
  if (!companion) co_return etf::term();
  auto const call = make(
      etf::lst(am(*companion), am("remora"), am("status"), std::vector<int>{}, base::ms_of(face::view_time)));
  auto const report = co_await me.rpc(etf::atom(vm), "erpc", "call", call, timeout_of(o));
  auto const singletons = report ? face::part_of(**report, "singletons") : etf::view();
  co_return singletons.empty() ? etf::term() : etf::term(singletons);
}

// What a plain OTP node can say of itself, with the keys of a report.
node::task<node::call_result> otp_report(node::self me, client_options const& o, std::string const& node) {
  auto const peer = etf::atom(node);
  auto const release =
      co_await me.rpc(peer, "erlang", "system_info", make(etf::lst(am("otp_release"))), timeout_of(o));
  if (!release) co_return release;
  auto const count =
      co_await me.rpc(peer, "erlang", "system_info", make(etf::lst(am("process_count"))), timeout_of(o));
  if (!count) co_return count;
  auto const peers = co_await me.rpc(peer, "erlang", "nodes", make(std::vector<int>{}), timeout_of(o));
  if (!peers) co_return peers;
  face::record out;
  out.add("node", am(node)).add("otp_release", *release).add("processes", *count).add("visible", *peers);
  auto const singletons = co_await singletons_of_vm(me, o, node);
  if (!singletons.empty()) out.add("singletons", singletons);
  auto const services = co_await face::ask_services(me, node);
  co_return face::with_services(out.take(), *services);
}

node::task<node::call_result> ask_report(node::self me, client_options const& o, std::string const& node,
                                         bool all) {
  auto const function = all ? "views" : "status";
  auto const time = all ? timeout_of(o) + face::view_time : timeout_of(o); // The node waits for its peers.
  auto const answer = co_await me.rpc(etf::atom(node), "remora", function, make(std::vector<int>{}), time);
  // A VM with the package has a remora:status/0 too, which returns a tuple.
  bool const is_vm = answer ? (*answer)->arity().has_value() : is_undefined(answer.error().reason);
  if (is_vm && !all) co_return co_await otp_report(me, o, node);
  if (all || !answer) co_return answer;
  auto const services = co_await services_of_companion(me, o, node);
  co_return face::with_services(*answer, *services);
}

// Over what was there before, so that it does not flicker.
void draw(face::sheet const& what, bool again) {
  auto on = this_terminal();
  bool const screen = again && on.height > 1;
  if (!screen) {
    on.height = 0;
    on.wraps = true;
    if (on.width == 0) on.width = default_width;
    write_output(what.finish(on) + (again ? "\n" : ""));
    return;
  }
  --on.height; // the cursor's line
  std::string out = "\033[H";
  for (char const c : what.finish(on)) out += c == '\n' ? std::string("\033[K\n") : std::string(1, c);
  write_output(out + "\033[J");
}

} // namespace

int status(client_options const& o, std::string node, status_options const& how) {
  auto const show = [&](node::self me) -> node::task<int> {
    etf::term before;
    while (true) {
      auto const said = co_await ask_report(me, o, node, how.all);
      if (!said && how.all && is_undefined(said.error().reason)) co_return refused(lacks_companion(node));
      if (!said)
        co_return refused(why_failed(fmt::format("asking {} for its status", node), said.error().reason));
      if (o.json)
        print_term(o, *said);
      else
        draw(how.all ? face::show_views(*said) : face::show_report(*said, before), how.watch);
      if (!how.watch) co_return exit_ok;
      if (has_output_failed()) co_return exit_failed; // nobody reads any more
      before = *said;
      co_await me.sleep(look_again);
    }
  };
  auto const interrupted = how.watch ? exit_ok : exit_failed;
  // Scripts rely on the JSON keys of a VM's own status.
  if (o.json && !how.all) return visit(o, node).run(show, interrupted);
  return visit_companion(o, node, show, interrupted);
}

} // namespace remora::cli
