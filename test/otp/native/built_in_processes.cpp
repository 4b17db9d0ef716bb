// erlang's functions that act: on the process, on others, on the node. What they do to other nodes the library does.
#include "built_in.hpp"

#include <algorithm>
#include <chrono>
#include <cstdlib>

namespace otp {

namespace {

node::destination destination(value const& v) {
  auto const found = node::as_destination(v.term());
  if (!found) raise("badarg");
  return *found;
}

node::urgency urgency_of(value const& options) {
  return has_option(options, "priority") ? node::urgency::priority : node::urgency::ordinary;
}

value send_exit(machine& m, arguments a, value const& options = nil{}) {
  if (a[0].what() == etf::kind::reference)
    m.me.exit_other(reference(a[0]), a[1].term(), urgency_of(options));
  else
    m.me.exit_other(pid(a[0]), a[1].term());
  return yes;
}

value error_with_arguments(machine&, arguments a) {
  throw exception(atom("error"), a[0], a[1].is("none") ? value() : a[1]);
}

value send(machine& m, value const& to, value const& message, value const& options = nil{}) {
  if (to.what() == etf::kind::reference)
    return m.me.send(reference(to), message.term(), urgency_of(options)), message;
  bool const dial = !has_option(options, "noconnect");
  if (to.as<etf::atom>() != nullptr && m.me.node().find_registered(name(to).text()) == nullptr)
    raise("badarg");
  auto const where = destination(to);
  if (m.me.send(where, message.term(), dial) == node::send_status::busy) m.behind = where.where();
  return message;
}

bool is_behind(machine& m, value const& to) {
  auto const busy = m.me.node().busy_peers();
  return std::ranges::find(busy, destination(to).where().text()) != busy.end();
}

value erase(machine& m, value const& key) {
  auto const found = m.dictionary.find(key);
  if (found == m.dictionary.end()) return atom("undefined");
  auto const old = found->second;
  m.dictionary.erase(found);
  return old;
}

value monitor(machine& m, arguments a, value const& options) {
  if (!a[0].is("process")) raise("badarg");
  return value(etf::make(m.me.monitor(destination(a[1]), has_option(options, "alias"), urgency_of(options))));
}

// A process of this node, as itself.
node::self another(machine& m, node::process* it) {
  if (it == nullptr) raise("badarg");
  return {m.me.node(), *it};
}

value process_flag(machine& m, value const& flag, value const& to) {
  if (!flag.is("trap_exit")) return atom("normal"); // priorities and the like: nothing here goes by them
  bool const old = m.me.raw().trap_exit;
  m.me.trap_exit(to.is("true"));
  return old;
}

value node_of(value const& v) {
  auto const text = v.as<etf::term>() != nullptr ? v.term()->node_text() : std::nullopt;
  if (!text) raise("badarg");
  return etf::atom(*text);
}

value now(machine& m, value const& unit) {
  return m.me.node().now().time_since_epoch().count() / nanoseconds_of(unit);
}

value next_integer() {
  static std::int64_t last = 0;
  return ++last;
}

} // namespace

table const& functions_of_processes() {
  static table const all{
      {"self", {0, [](machine& m, arguments) { return value(etf::make(m.me.pid())); }}},
      {"node", {0, [](machine& m, arguments) { return value(m.me.node().name()); }}},
      {"node", {1, [](machine&, arguments a) { return node_of(a[0]); }}},
      {"is_alive", {0, [](machine&, arguments) { return yes; }}},
      {"make_ref", {0, [](machine& m, arguments) { return value(etf::make(m.me.make_ref())); }}},
      {"group_leader", {0, [](machine& m, arguments) { return value(etf::make(m.me.leader())); }}},
      {"group_leader", {2, [](machine& m, arguments a) { return m.me.lead(pid(a[1]), pid(a[0])), yes; }}},
      {"!", {2, [](machine& m, arguments a) { return send(m, a[0], a[1]); }}},
      {"send", {2, [](machine& m, arguments a) { return send(m, a[0], a[1]); }}},
      {"send",
       {3,
        [](machine& m, arguments a) {
          bool const waits = !has_option(a[2], "nosuspend");
          if (!waits && is_behind(m, a[0])) return atom("nosuspend");
          send(m, a[0], a[1], a[2]);
          if (!waits) m.behind.reset();
          return atom("ok");
        }}},
      {"link", {1, [](machine& m, arguments a) { return m.me.link(pid(a[0])), yes; }}},
      {"link", {2, [](machine& m, arguments a) { return m.me.link(pid(a[0]), urgency_of(a[1])), yes; }}},
      {"unlink", {1, [](machine& m, arguments a) { return m.me.unlink(pid(a[0])), yes; }}},
      {"monitor", {2, [](machine& m, arguments a) { return monitor(m, a, nil{}); }}},
      {"monitor", {3, [](machine& m, arguments a) { return monitor(m, a, a[2]); }}},
      {"demonitor", {1, [](machine& m, arguments a) { return m.me.demonitor(reference(a[0]), false), yes; }}},
      {"demonitor",
       {2, [](machine& m,
              arguments a) { return m.me.demonitor(reference(a[0]), has_option(a[1], "flush")), yes; }}},
      {"alias", {0, [](machine& m, arguments) { return value(etf::make(m.me.alias())); }}},
      {"alias",
       {1,
        [](machine& m, arguments a) { return value(etf::make(m.me.alias(has_option(a[0], "priority")))); }}},
      {"unalias", {1, [](machine& m, arguments a) { return m.me.unalias(reference(a[0])), yes; }}},
      {"exit", {1, [](machine&, arguments a) -> value { throw exception(atom("exit"), a[0]); }}},
      {"exit_signal", {2, [](machine& m, arguments a) { return send_exit(m, a); }}},
      {"exit_signal", {3, [](machine& m, arguments a) { return send_exit(m, a, a[2]); }}},
      {"exit", {2, [](machine& m, arguments a) { return send_exit(m, a); }}},
      {"error", {1, [](machine&, arguments a) -> value { throw exception(atom("error"), a[0]); }}},
      {"error", {2, error_with_arguments}},
      {"error", {3, error_with_arguments}},
      {"throw", {1, [](machine&, arguments a) -> value { throw exception(atom("throw"), a[0]); }}},
      {"raise", {3, [](machine&, arguments a) -> value { throw exception(a[0], a[1]); }}},
      {"raise",
       {2, [](machine&, arguments a) -> value { throw exception(parts(a[0])[0], a[1]); }}}, // the instruction
      {"process_flag", {2, [](machine& m, arguments a) { return process_flag(m, a[0], a[1]); }}},
      {"register",
       {2,
        [](machine& m, arguments a) {
          if (!another(m, m.me.node().find_process(pid(a[1]))).register_name(name(a[0]).text()))
            raise("badarg");
          return yes;
        }}},
      {"unregister",
       {1,
        [](machine& m, arguments a) {
          another(m, m.me.node().find_registered(name(a[0]).text())).unregister_name();
          return yes;
        }}},
      {"put",
       {2,
        [](machine& m, arguments a) {
          auto old = erase(m, a[0]);
          m.dictionary.emplace(a[0], a[1]);
          return old;
        }}},
      {"get",
       {1,
        [](machine& m, arguments a) {
          auto const found = m.dictionary.find(a[0]);
          return found != m.dictionary.end() ? found->second : atom("undefined");
        }}},
      {"erase", {1, [](machine& m, arguments a) { return erase(m, a[0]); }}},
      {"monotonic_time", {1, [](machine& m, arguments a) { return now(m, a[0]); }}},
      {"system_time", {1, [](machine& m, arguments a) { return now(m, a[0]); }}},
      {"convert_time_unit",
       {3,
        [](machine&, arguments a) -> value {
          return whole(a[0]) * nanoseconds_of(a[1]) / nanoseconds_of(a[2]);
        }}},
      {"timestamp",
       {0,
        [](machine&, arguments) {
          constexpr std::int64_t million = 1'000'000;
          auto const now = std::chrono::system_clock::now().time_since_epoch();
          auto const us = std::chrono::duration_cast<std::chrono::microseconds>(now).count();
          return tup(us / million / million, us / million % million, us % million);
        }}},
      {"unique_integer", {0, [](machine&, arguments) { return next_integer(); }}},
      {"unique_integer", {1, [](machine&, arguments) { return next_integer(); }}},
      {"get_module_info", {1, [](machine&, arguments) { return value(nil{}); }}},
      {"yield", {0, [](machine&, arguments) { return yes; }}},
      {"garbage_collect", {0, [](machine&, arguments) { return yes; }}},
      {"garbage_collect", {1, [](machine&, arguments) { return yes; }}},
      {"disconnect_node",
       {1,
        [](machine& m, arguments a) -> value {
          bool const was = m.me.node().connected(name(a[0]).text());
          m.me.node().disconnect(name(a[0]).text(), "disconnect_node");
          return was;
        }}},
      {"halt", {0, [](machine&, arguments) -> value { std::_Exit(0); }}},
      {"halt", {1, [](machine&, arguments a) -> value { std::_Exit(static_cast<int>(whole(a[0]))); }}},
  };
  return all;
}

} // namespace otp
