// The functions of OTP that other nodes call here: erlang:*, net_adm:ping/1. They answer with OTP's shapes, for what
// a native node has.
#include "base/in_order.hpp"
#include "etf/builder.hpp"
#include "otp/parts.hpp"

#include <fmt/format.h>

#include <cstdlib>

namespace remora::otp {

using etf::am;
using etf::atoms;
using etf::lst;
using etf::make;
using etf::tup;

namespace {

etf::term undefined() { return make(am("undefined")); }

// {Key, Value} of one process, or nothing for keys that a native process does not have.
std::optional<etf::term> process_item(node::process const& p, std::string_view key) {
  auto const pair = [&](auto const& value) { return make(tup(am(key), value)); };
  if (key == "registered_name") return p.name.empty() ? make(std::vector<int>{}) : pair(p.name);
  if (key == "message_queue_len") return pair(p.urgent.size() + p.mailbox.size());
  if (key == "status")
    return pair(am(p.waiting.for_what == node::waiting::what::message ? "waiting" : "running"));
  if (key == "group_leader") return pair(p.leader);
  if (key == "parent") return p.parent.node.empty() ? pair(am("undefined")) : pair(p.parent);
  if (key == "priority_messages") return pair(p.takes_priority_messages());
  if (key == "trap_exit") return pair(p.trap_exit);
  if (key == "memory") return pair(sizeof(node::process) + p.mailbox_bytes);
  if (key == "links") {
    std::vector<etf::pid> links;
    for (auto const* const link : base::in_order(p.links.all()))
      if (link->second.active) links.push_back(link->first);
    return pair(links);
  }
  if (key == "monitors") {
    std::vector<etf::term> monitors;
    for (auto const* const monitor : base::in_order(p.monitors.all())) {
      auto const& to = monitor->second.target;
      monitors.push_back(to.pid ? make(tup(am("process"), *to.pid))
                                : make(tup(am("process"), tup(to.name, to.node))));
    }
    return pair(monitors);
  }
  if (key == "monitored_by") {
    std::vector<etf::pid> by;
    for (auto const* const watcher : base::in_order(p.watchers.all())) by.push_back(watcher->second.by);
    return pair(by);
  }
  if (key == "initial_call" || key == "current_function") {
    auto const colon = p.initial_call.find(':');
    auto const slash = p.initial_call.rfind('/');
    auto const text = std::string_view(p.initial_call);
    auto const function = text.substr(std::min(colon + 1, text.size()), slash - colon - 1);
    // Of a process that others spawned both are whatever they said, with a colon perhaps.
    bool const is_call = colon != std::string::npos && slash != std::string::npos && slash > colon &&
                         etf::is_atom_text(base::as_bytes(function));
    if (!is_call) return pair(tup(am("native"), am("function"), 0));
    return pair(tup(am(text.substr(0, colon)), am(function), std::atoi(p.initial_call.c_str() + slash + 1)));
  }
  // A native process has no heap, no stack and no dictionary. But crash reports of processes that are linked to it want
  // them (proc_lib.erl, make_neighbour_report), and crash themselves without.
  if (key == "heap_size" || key == "total_heap_size" || key == "stack_size" || key == "reductions")
    return pair(0);
  if (key == "dictionary" || key == "current_stacktrace") return pair(std::vector<int>{});
  if (key == "messages") {
    std::vector<etf::term> messages;
    for (auto const& l : p.urgent) messages.push_back(l.message);
    for (auto const& l : p.mailbox) messages.push_back(l.message);
    return pair(messages);
  }
  return std::nullopt;
}

// What process_info/2 answers with at the most: the keys are the caller's, a few bytes each, and some of them
// show a whole mailbox.
constexpr std::size_t process_info_bytes_max = std::size_t{64} << 20U;

constexpr std::string_view process_keys[] = {"current_function",  "initial_call", "status",
                                             "message_queue_len", "links",        "trap_exit",
                                             "group_leader",      "memory"};

node::process* local_process(node::core& node, etf::pid const& pid) {
  if (pid.node != node.name()) node::raise_error("badarg"); // as OTP for pids of other nodes
  return node.find_process(pid);
}

etf::term process_info(node::core& node, etf::pid const& pid) {
  auto const* const p = local_process(node, pid);
  if (p == nullptr) return undefined();
  std::vector<etf::term> items;
  if (!p->name.empty()) items.push_back(*process_item(*p, "registered_name"));
  for (auto const key : process_keys) items.push_back(*process_item(*p, key));
  return make(items);
}

etf::term process_info_of(node::core& node, etf::pid const& pid, etf::view keys) {
  auto const* const p = local_process(node, pid);
  auto const item = [&](etf::view key) {
    auto const entry = key.tuple<2>(); // {dictionary, Key}
    if (entry && (*entry)[0].is_atom("dictionary") && p != nullptr) return make(tup(key, am("undefined")));
    auto const name = key.atom_text();
    auto found = name && p != nullptr ? process_item(*p, *name) : std::nullopt;
    if (!found && p != nullptr) node::raise_error("badarg");
    return found ? *found : undefined();
  };
  if (keys.is_atom() || keys.arity() == 2U) return item(keys);
  auto list = keys.list();
  if (!list) node::raise_error("badarg");
  if (p == nullptr) return undefined();
  // A key may come twice, as in OTP, and each costs what it shows: a mailbox can be shown a few times.
  std::vector<etf::term> items;
  std::size_t bytes = 0;
  while (auto const key = list->next()) {
    items.push_back(item(*key));
    bytes += items.back().size();
    if (bytes > process_info_bytes_max) node::raise_error("system_limit");
  }
  return make(items);
}

etf::term system_info(node::core& node, about const& program, etf::view key) {
  auto const name = key.atom_text();
  if (!name) node::raise_error("badarg");
  if (*name == "process_count") return make(node.process_count());
  if (*name == "process_limit") return make(node.options().limits.processes_max);
  if (*name == "creation") return make(node.creation());
  if (*name == "system_version") return make(etf::str("remora " + program.version));
  if (*name == "system_architecture") return make(etf::str("native"));
  if (*name == "version") return make(etf::str(program.version));
  if (*name == "machine") return make(etf::str("remora"));
  if (*name == "wordsize") return make(sizeof(void*));
  if (*name == "schedulers" || *name == "schedulers_online") return make(1);
  if (*name == "dist_buf_busy_limit") return make(node.options().limits.connection.out.high_mark);
  if (*name == "start_time")
    return make(std::chrono::nanoseconds(node.started_at().time_since_epoch()).count());
  node::raise_error("badarg");
}

etf::term nodes_of(node::core& node, etf::view kinds) {
  bool visible = false;
  bool hidden = false;
  bool self = false;
  auto const add = [&](etf::view kind) {
    if (kind.is_atom("visible"))
      visible = true;
    else if (kind.is_atom("hidden"))
      hidden = true;
    else if (kind.is_atom("connected"))
      visible = hidden = true;
    else if (kind.is_atom("this"))
      self = true;
    else if (kind.is_atom("known"))
      visible = hidden = self = true;
    else
      node::raise_error("badarg");
  };
  if (auto list = kinds.list()) {
    while (auto const kind = list->next()) add(*kind);
  } else {
    add(kinds);
  }
  auto names = node.peers(visible, hidden);
  if (self) names.insert(names.begin(), std::string(node.name().text()));
  return atoms(names);
}

node::task<etf::term> ping(node::self me, etf::term arguments) {
  auto const name = (*arguments->list()->next()).atom_text();
  if (!name) node::raise_error("badarg");
  auto const peer = etf::atom(*name);
  bool const there = co_await ping_node(me, peer);
  co_return make(am(there ? "pong" : "pang"));
}

// A VM whose sidecar hangs calls this on every node. Any peer may, because a report to `global` parts two
// nodes as well; but no peer may part this node from its owner.
bool disconnect_node(node::core& node, etf::view name) {
  if (!name.is_atom()) node::raise_error("badarg");
  etf::atom const peer(*name.atom_text());
  if (node.is_owner(peer) || !node.connected(peer.text())) return false;
  node.disconnect(peer.text(), "disconnect");
  return true;
}

} // namespace

node::task<bool> ping_node(node::self me, etf::atom peer) {
  if (peer == me.node().name()) co_return true;
  bool const connected = co_await me.connect_for_signal(peer);
  if (!connected) co_return false;
  auto const request = make(tup(am("is_auth"), me.node().name()));
  auto const answer =
      co_await me.call(node::destination("net_kernel", peer.text()), request, std::chrono::seconds(7));
  if (answer.has_value() && me.speaker() != peer) co_return false; // somebody else has guessed the reference
  if (answer.has_value() && (*answer)->is_atom("yes")) co_return true;
  // OTP waits for ever. A node that is slow is no reason to part with it: whoever heard of that would part with both.
  if (!answer.has_value() && answer.error().reason->is_atom("timeout")) co_return false;
  me.node().disconnect(peer.text(), "ping_failed");
  co_return false;
}

void install_functions(node::core& node, about const& program) {
  auto& f = node.functions();
  auto& n = node;
  f.add("erlang", "node", [&n] { return n.name(); });
  f.add("erlang", "nodes", [&n] { return atoms(n.peers(true, false)); });
  f.add("erlang", "nodes", [&n](etf::view kinds) { return nodes_of(n, kinds); });
  f.add("erlang", "disconnect_node", [&n](etf::view name) { return disconnect_node(n, name); });
  f.add("erlang", "registered", [&n] { return atoms(n.registered()); });
  f.add("erlang", "whereis", [&n](etf::view name) {
    if (!name.is_atom()) node::raise_error("badarg");
    auto const* const p = n.find_registered(*name.atom_text());
    return p != nullptr ? make(p->pid) : undefined();
  });
  f.add("erlang", "processes", [&n] { return n.processes(); });
  f.add("erlang", "is_process_alive", [&n](etf::pid const& pid) { return local_process(n, pid) != nullptr; });
  f.add("erlang", "process_info", [&n](etf::pid const& pid) { return process_info(n, pid); });
  f.add("erlang", "process_info",
        [&n](etf::pid const& pid, etf::view keys) { return process_info_of(n, pid, keys); });
  f.add("erlang", "system_info", [&n, program](etf::view key) { return system_info(n, program, key); });
  f.add("erlang", "memory", [program] {
    auto const bytes = program.resident_bytes();
    return make(lst(tup(am("total"), bytes), tup(am("system"), bytes)));
  });
  f.add("erlang", "monotonic_time", [&n] { return std::int64_t{n.now().time_since_epoch().count()}; });
  f.add("net_adm", "ping", 1, ping);
}

} // namespace remora::otp
