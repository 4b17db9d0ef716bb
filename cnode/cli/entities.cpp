// remora entities: the shards and troubled keys of the cluster, or the state of one key.
#include "base/utf8.hpp"
#include "cli/log.hpp"
#include "cli/output.hpp"
#include "cli/status.hpp"
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "face/entity_screen.hpp"
#include "face/reading.hpp"

#include <fmt/format.h>

namespace remora::cli {

int entities(client_options const& o, std::string node, std::string const& kind,
             std::optional<std::string> const& key) {
  if (!base::is_utf8(kind) || !base::is_utf8(key.value_or("")))
    return refused("KIND and KEY must be UTF-8; write other bytes as a binary, such as <<255>>");
  auto const arguments = key ? etf::make(etf::lst(kind, *key)) : etf::make(etf::lst(kind));
  auto const* const function = key ? "entity" : "entities";
  return visit_companion(o, node, [&](node::self me) -> node::task<int> {
    auto const answer = co_await me.rpc(etf::atom(node), "remora", function, arguments, timeout_of(o));
    if (!answer && is_undefined(answer.error().reason)) co_return refused(lacks_companion(node));
    if (!answer)
      co_return refused(why_failed(fmt::format("asking {} for entities", node), answer.error().reason));
    if (auto const why = face::text_of(*answer, "error"); !why.empty())
      co_return refused(kind.find('@') == std::string::npos ? why : why + "; a node is given with --node");
    if (auto const doubt = face::text_of(*answer, "doubt"); !doubt.empty()) complain(doubt);
    if (o.json) co_return print_term(o, *answer);
    // Lines are not cut, so that a key can be copied.
    auto const shown = key ? face::show_entity(*answer) : face::show_kinds(*answer);
    write_output(shown.finish({.colours = this_terminal().colours}));
    co_return exit_ok;
  });
}

} // namespace remora::cli
