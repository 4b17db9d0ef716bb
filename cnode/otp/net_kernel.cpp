// net_kernel (lib/kernel/src/net_kernel.erl): answers net_adm:ping, which asks is_auth with an infinite
// timeout.
#include "etf/lists.hpp"
#include "node/server.hpp"
#include "otp/parts.hpp"

#include <algorithm>

namespace remora::otp {

namespace {

class net_kernel : public node::server {
public:
  explicit net_kernel(node::core& node) : node_(node) {}

  answer handle_call(node::self /*me*/, node::caller const& /*from*/, etf::view request) override {
    if (auto const pair = request.tuple<2>(); pair && (*pair)[0].is_atom("is_auth"))
      return etf::make(etf::am("yes"));
    if (request.is_atom("nodename")) return etf::make(node_.name());
    if (request.is_atom("longnames"))
      return etf::make(node_.name().text().find('.') != std::string_view::npos);
    if (request.is_atom("ticktime"))
      return etf::make(base::ms_of(node_.options().limits.connection.tick_time));
    return std::nullopt; // as OTP: unknown requests are ignored
  }
  etf::term state() const override { return etf::make(etf::tup(etf::am("state"), node_.name())); }

private:
  node::core& node_;
};

etf::term get_net_ticktime(node::core const& node) {
  auto const& limits = node.options().limits.connection;
  std::int64_t const seconds = limits.tick_time / std::chrono::seconds(1);
  if (node.now() >= limits.tick_transition_ends) return etf::make(seconds);
  return etf::make(etf::tup(etf::am("ongoing_change_to"), seconds));
}

// OTP's manual has it called on every node of the cluster, so any peer may.
etf::term set_net_ticktime(node::core& node, std::int64_t seconds, std::int64_t transition) {
  if (seconds < 1 || seconds > dist::tick_seconds_max || transition < 0 ||
      transition > dist::tick_seconds_max)
    node::raise_error("function_clause");
  auto before = get_net_ticktime(node);
  if (!before->integer()) return before;
  if (before->integer() == seconds) return etf::make(etf::am("unchanged"));
  node.set_tick_time(std::chrono::seconds(seconds), std::chrono::seconds(transition));
  return etf::make(etf::am("change_initiated"));
}

bool is_called_by_owner(node::self me) {
  auto const& caller = me.raw().works_for;
  auto const is_own_command = [&](auto const& peer) { return peer.command && peer.name == caller.text(); };
  return caller.empty() || me.node().is_owner(caller) ||
         std::ranges::any_of(me.node().figures(), is_own_command);
}

// It can widen the list as well as begin one, so only the owner may call it.
etf::term allow_nodes(node::self me, etf::view nodes) {
  if (!is_called_by_owner(me)) node::raise_error("not_allowed");
  if (!etf::proper_length(nodes)) return etf::make(etf::am("error"));
  std::vector<std::string> names;
  for (auto list = *nodes.list(); list.left() > 0;) {
    auto const name = list.next()->atom_text();
    if (!name) return etf::make(etf::am("error"));
    names.emplace_back(*name);
  }
  if (!me.node().allow(names)) node::raise_error("system_limit");
  return etf::make(etf::am("ok"));
}

} // namespace

void install_net_kernel(node::core& node, about const& /*program*/) {
  constexpr std::int64_t default_transition = 60;
  node.spawn(node::serve(std::make_shared<net_kernel>(node)), "net_kernel", "net_kernel:init/1");
  auto& functions = node.functions();
  functions.add("net_kernel", "allow", allow_nodes);
  functions.add("net_kernel", "allowed",
                [&node] { return etf::make(etf::tup(etf::am("ok"), etf::atoms(node.allowed()))); });
  functions.add("net_kernel", "get_net_ticktime", [&node] { return get_net_ticktime(node); });
  functions.add("net_kernel", "set_net_ticktime", [&node](std::int64_t seconds) {
    return set_net_ticktime(node, seconds, default_transition);
  });
  functions.add("net_kernel", "set_net_ticktime", [&node](std::int64_t seconds, std::int64_t transition) {
    return set_net_ticktime(node, seconds, transition);
  });
}

} // namespace remora::otp
