// One core of `global` that has joined some nodes, whose answers a test gives.
#pragma once

#include "unit/global_alone.hpp"

#include "etf/print.hpp"

#include <algorithm>

namespace remora::test {

struct member_of : alone {
  // The first of them is the VM if it is called app@h.
  explicit member_of(std::vector<std::string> const& nodes) {
    for (auto const& node : nodes) join(node);
    pass(std::chrono::milliseconds(500));
  }
  void join(std::string const& node) {
    hears(node, fmt::format("{{'$gen_cast',{{new_nodes,'{0}',[],[],[{{'{0}',8}}],[]}}}}", node));
    feed(global::node_up{etf::atom(node), 7, node == "app@h"});
  }
  void hears(std::string const& speaker, std::string const& text,
             global::role at = global::role::name_server) {
    feed(global::message{at, *etf::parse(text), etf::atom(speaker)});
  }
  // Afterwards `out` has the effects of the whole time.
  void pass(base::duration time) {
    global::effects all;
    auto const end = now + time;
    for (auto due = core.next_deadline(); due && *due <= end; due = core.next_deadline()) {
      now = std::max(now, *due);
      feed(global::tick{});
      all.insert(all.end(), out.begin(), out.end());
    }
    now = end;
    out = all;
  }
  // The tag of the last call to that node whose text has `request`.
  std::string tag_of(std::string const& node, std::string const& request) const {
    std::string tag;
    for (auto const& effect : out) {
      auto const* const s = std::get_if<global::send>(&effect);
      if (s != nullptr && s->to.where().text() == node &&
          etf::print(s->message).find(request) != std::string::npos)
        tag = etf::print(etf::term(*s->message->element(1)->element(1)));
    }
    return tag;
  }
  void answers(std::string const& node, std::string const& request, std::string const& reply) {
    REQUIRE_FALSE(tag_of(node, request).empty());
    hears(node, fmt::format("{{{},{}}}", tag_of(node, request), reply), global::role::registrar);
  }
  // Waits for the next comparison with that node, and answers it.
  void knows(std::string const& node, std::string const& members) {
    out.clear();
    for (int i = 0; i < 200 && tag_of(node, "get_known").empty(); ++i) pass(std::chrono::milliseconds(100));
    answers(node, "get_known", members);
  }
  void registers() {
    feed(global::request{1, global::request::what::register_name, *etf::parse("name"), pid_of("m@h", 9)});
  }
  bool did(std::string_view what) const { return !sent(what).empty(); }
  bool is_locked() const { return core.tables().locks().global() != nullptr; }
};

inline std::string init_connect_of(std::string const& node) {
  return fmt::format(
      "{{'$gen_cast',{{init_connect,{{8,77}},'{0}',{{locker,no_longer_a_pid,[],#Pid<{0}.2.0.7>}}}}}}", node);
}

} // namespace remora::test
