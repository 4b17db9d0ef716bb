// remora drain, remora undrain: a node gives away what it leads and holds before it is stopped, or stays after all
// (hosts/drainer.hpp). For preStop of Kubernetes, and for scripts.
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "etf/print.hpp"
#include "face/reading.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

namespace remora::cli {

using etf::am;
using etf::make;
using etf::tup;

namespace {

int tell_owner(client_options o, std::string node, etf::term const& request, base::duration time,
               std::function<int(std::string const& node, etf::view answer)> const& say) {
  if (node.empty())
    if (auto const found = find_node_here(o, node); !found) return refused(found.error());
  return ask_as_owner(o, node, request, time, [&](node::call_result const& answer) -> int {
    if (!answer) return refused(why_failed(fmt::format("asking {}", node), answer.error().reason));
    return say(node, *answer);
  });
}

// {error, {left, [Text]}}
std::vector<std::string> still_there(etf::view answer) {
  auto const outer = answer.tuple<2>();
  auto const inner = outer ? (*outer)[1].tuple<2>() : std::nullopt;
  auto out = inner ? face::texts_in((*inner)[1]) : std::vector<std::string>();
  if (out.empty()) out.push_back(etf::print(answer));
  return out;
}

} // namespace

int drain(client_options const& o, std::string const& node, double within) {
  auto const ms = static_cast<std::int64_t>(within * 1'000);
  return tell_owner(
      o, node, make(tup(am("drain"), ms)), std::chrono::milliseconds(ms) + timeout_of(o),
      [](std::string const& who, etf::view answer) -> int {
        if (!answer.is_atom("ok"))
          return refused(fmt::format("{} is still draining: {}", who, fmt::join(still_there(answer), "; ")));
        print_line(fmt::format("{} is drained: it can be stopped", who));
        return exit_ok;
      });
}

int undrain(client_options const& o, std::string const& node) {
  return tell_owner(o, node, make(am("undrain")), timeout_of(o),
                    [](std::string const& who, etf::view) -> int {
                      print_line(fmt::format("{} stays", who));
                      return exit_ok;
                    });
}

} // namespace remora::cli
