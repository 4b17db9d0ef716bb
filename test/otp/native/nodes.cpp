// erlang:monitor_node and net_kernel:monitor_nodes/2: who hears of which node, and how.
#include "machine.hpp"

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace otp {

namespace {

using etf::make;

struct watcher {
  etf::pid who;
  etf::atom node{};    // of monitor_node: hears {nodedown, Node}, once
  etf::term options{}; // of monitor_nodes: hears {nodeup | nodedown, Node, Info} each time
};

// As net_kernel names it: `killed` is a connection that this node ends because of what came by it.
std::string_view reason_of(std::string_view ours) {
  if (ours == "disconnect_node") return "disconnect";
  if (ours == "connection_closed" || ours == "net_tick_timeout") return ours;
  return "killed";
}

bool has(etf::term const& options, std::string_view name) {
  values all;
  elements_of(value(options), all);
  return std::ranges::any_of(all, [&](value const& one) { return one.is(name); });
}

bool wants_hidden(etf::term const& options) {
  values all;
  elements_of(value(options), all);
  return std::ranges::find(all, tup(atom("node_type"), atom("all"))) != all.end();
}

class watchers {
public:
  explicit watchers(node::core& node) : node_(node) {
    node.observe_peers([this](node::effect const& e) {
      if (auto const* const up = std::get_if<node::peer_up>(&e)) {
        if (up->hidden) hidden_.insert(up->node);
        tell("nodeup", up->node, up->hidden, {});
      } else if (auto const* const down = std::get_if<node::peer_down>(&e)) {
        tell("nodedown", down->node, hidden_.erase(down->node) > 0, reason_of(down->reason));
      }
    });
  }

  void add(watcher w) { all_.push_back(std::move(w)); }
  void remove(watcher const& w) {
    auto const at =
        std::ranges::find_if(all_, [&](watcher const& o) { return o.who == w.who && o.node == w.node; });
    if (at != all_.end()) all_.erase(at);
  }

private:
  void tell(std::string_view event, std::string const& node, bool hidden, std::string_view reason) {
    for (auto const& w : all_) {
      if (w.options.empty() || (hidden && !wants_hidden(w.options))) continue;
      values info;
      if (!reason.empty() && has(w.options, "nodedown_reason"))
        info.push_back(tup(atom("nodedown_reason"), atom(reason)));
      if (wants_hidden(w.options))
        info.push_back(tup(atom("node_type"), atom(hidden ? "hidden" : "visible")));
      node_.send(w.who, tup(atom(event), atom(node), list(info)).term());
    }
    if (event != "nodedown") return;
    std::erase_if(all_, [&](watcher const& w) {
      if (w.node != node) return false;
      node_.send(w.who, tup(atom(event), atom(node)).term());
      return true;
    });
  }

  node::core& node_;
  std::vector<watcher> all_;
  std::set<std::string> hidden_;
};

} // namespace

void offer_nodes(runtime& node) {
  auto const all = std::make_shared<watchers>(node.node());
  auto& f = node.functions();
  f.add("net_kernel", "monitor_nodes", 2, [all](node::self me, etf::term given) -> node::task<etf::term> {
    auto const [on, options] = node::detail::spread<2>(given);
    watcher const w{.who = me.pid(), .options = etf::term(options)};
    if (on.is_atom("true"))
      all->add(w);
    else
      all->remove(w);
    co_return make(etf::am("ok"));
  });
  auto const monitor_node = [all](node::self me, etf::term given) -> node::task<etf::term> {
    auto const [name, on] = node::detail::spread<2>(given);
    auto const peer = etf::atom(*name.atom_text());
    watcher const w{.who = me.pid(), .node = peer};
    if (on.is_atom("true")) {
      bool const up = co_await me.connect_for_signal(peer);
      // The only option is allow_passive_connect, which gives a barred node time to connect by itself.
      if (!up && given->list()->left() == 3) co_await me.sleep(me.node().options().setup_time);
      if (up || me.node().connected(peer.text()))
        all->add(w);
      else
        me.send(me.pid(), tup(atom("nodedown"), value(peer)).term());
    } else {
      all->remove(w);
    }
    co_return make(true);
  };
  f.add("erlang", "monitor_node", 2, monitor_node);
  f.add("erlang", "monitor_node", 3, monitor_node);
}

} // namespace otp
