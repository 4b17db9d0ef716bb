// remora probe [NODE]: is it alive, is it ready? One line and an exit code, for Kubernetes, systemd and scripts: it starts no
// VM. A remora node says itself why it is not ready (face/verdict); of any other node of the BEAM it is asked what those
// can say: whom they are connected to, and whether their `global` is in sync.
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "face/reading.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>

namespace remora::cli {

using etf::make;

namespace {

using reasons = std::vector<std::string>; // none: it is ready

struct probing {
  node::self me;
  client_options const& options;
  std::string const& node;
  probe_options const& how;

  node::task<node::call_result> ask(std::string module, std::string function, etf::term arguments) {
    return me.rpc(etf::atom(node), std::move(module), std::move(function), std::move(arguments),
                  timeout_of(options));
  }
};

// As readiness of a remora node, with what OTP says of itself.
node::task<reasons> plain_reasons(probing p, std::size_t connected) {
  reasons out;
  if (p.how.quorum != 0 && 2 * (connected + 1) <= p.how.quorum)
    out.push_back(fmt::format("{} of {} nodes are alive: no quorum", connected + 1, p.how.quorum));
  auto const synced = co_await p.ask("global", "sync", make(std::vector<int>{}));
  if (!synced || !(*synced)->is_atom("ok")) out.emplace_back("its global names are not in sync");
  co_return out;
}

node::task<reasons> why_not_ready(probing p) {
  auto const peers = co_await p.ask("erlang", "nodes", make(std::vector<int>{}));
  if (!peers) co_return reasons{why_failed("asking for its nodes", peers.error().reason)};
  auto const seen = face::texts_in(*peers);
  auto const own = co_await p.ask("remora", "why_not_ready", make(etf::lst(p.how.quorum)));
  reasons out;
  if (own)
    out = face::texts_in(*own);
  else if (is_undefined(own.error().reason))
    out = co_await plain_reasons(p, seen.size());
  else
    out.push_back(why_failed("querying it", own.error().reason));
  auto reached = seen;
  if (own && !p.how.sees.empty()) { // A hidden companion reaches nodes that erlang:nodes() does not list.
    auto const view = co_await p.ask("remora", "view", make(std::vector<int>{}));
    if (view) reached = face::texts_of(**view, "sees");
  }
  for (auto const& wanted : p.how.sees)
    if (std::find(reached.begin(), reached.end(), wanted) == reached.end())
      out.push_back(fmt::format("it is not connected to {}", wanted));
  co_return out;
}

// Those that leave it ready. VMs report none.
node::task<reasons> other_problems(probing p) {
  auto const problems = co_await p.ask("remora", "problems", make(std::vector<int>{}));
  reasons out;
  if (!problems) co_return out;
  for (auto const one : face::items_in(*problems))
    if (!face::is_true(one, "blocks_readiness")) out.push_back(face::text_of(one, "text"));
  co_return out;
}

// All nodes may share a refused certificate, and keep serving on their open connections. A restart cannot help. But only the
// node knows whether it is ready: one that has started after an expiry answers the handshake too.
bool shows_life(visit::failure cause) {
  return cause == visit::failure::refused || cause == visit::failure::expired;
}

int say(client_options const& o, std::string const& node, std::string_view what, reasons const& why,
        reasons const& problems = {}) {
  if (o.json) {
    etf::builder b;
    b.map(4).atom("node").binary(node).atom(what).atom(why.empty() ? "true" : "false");
    b.atom("why").copy(make(why)).atom("problems").copy(make(problems));
    print_term(o, b.take());
  } else if (why.empty() && !problems.empty()) {
    print_line(fmt::format("{} is {}, but not healthy: {}", node, what, fmt::join(problems, "; ")));
  } else if (why.empty()) {
    print_line(fmt::format("{} is {}", node, what));
  } else {
    print_line(fmt::format("{} is not {}: {}", node, what, fmt::join(why, "; ")));
  }
  return why.empty() ? exit_ok : exit_failed;
}

} // namespace

int probe(client_options o, std::string node, probe_options const& how) {
  auto const* const what = how.alive ? "alive" : how.healthy ? "healthy" : "ready";
  if (node.empty())
    if (auto const found = find_node_here(o, node); !found) return refused(found.error());
  visit one(o, node);
  std::optional<std::string> failure;
  one.on_failure([&](std::string const& why) { failure = why; });
  if (!how.alive) one.outlast_expiry();
  int const code = one.run([&](node::self me) -> node::task<int> {
    probing const p{.me = me, .options = o, .node = node, .how = how};
    if (!how.alive) {
      auto why = co_await why_not_ready(p);
      reasons problems;
      if (why.empty()) problems = co_await other_problems(p);
      if (!one.outlasted().empty()) problems.push_back("new TLS connections fail: " + one.outlasted());
      if (how.healthy) why.insert(why.end(), problems.begin(), problems.end());
      co_return say(o, node, what, why, problems);
    }
    auto const answer = co_await ask_presence(me, o, node);
    co_return say(o, node, what, answer ? reasons{} : reasons{"it does not answer"});
  });
  if (!failure) return code;
  if (how.alive && shows_life(one.cause())) return say(o, node, what, {}, {*failure});
  return say(o, node, what, {*failure});
}

} // namespace remora::cli
