// One core of `global`, the node m@h, whose peers a test plays by hand.
#pragma once

#include "etf/parse.hpp"
#include "global/core.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <chrono>
#include <string>
#include <vector>

namespace remora::test {

inline etf::pid pid_of(std::string_view node, std::uint32_t id) {
  return {.node = etf::atom(node), .id = id, .serial = 0, .creation = 7};
}

struct alone {
  explicit alone(global::options o = {})
      : core({pid_of("m@h", 1), pid_of("m@h", 2), pid_of("m@h", 3)}, 7, o, 42) {}

  std::vector<std::string> feed(global::event const& e) {
    out.clear();
    core.handle(e, now, out);
    std::vector<std::string> lines;
    for (auto const& each : out) lines.push_back(global::describe(each));
    return lines;
  }
  std::vector<std::string> gets(std::string const& text) {
    auto const t = etf::parse(text);
    REQUIRE_MESSAGE(t.has_value(), text);
    return gets(*t);
  }
  std::vector<std::string> gets(etf::term const& t) { // of the node that it says
    return feed(global::message{global::role::name_server, t,
                                global::claimed_speaker(*t).value_or(etf::atom("p@h"))});
  }
  std::string call(std::string const& request, std::uint32_t caller = 9) {
    auto const said = gets(fmt::format("{{'$gen_call',{{#Pid<p@h.{}.0.7>,t}},{}}}", caller, request));
    for (auto const& line : said)
      if (line.starts_with("reply ")) return line.substr(line.rfind("| ") + 2);
    return "nothing";
  }
  std::vector<std::string> registrar_gets(std::string const& text, std::string_view speaker = "p@h") {
    return feed(global::message{global::role::registrar, *etf::parse(text), etf::atom(speaker)});
  }
  void sleep() { // until it says something, or wants nothing more
    do {
      now = core.next_deadline().value_or(now);
      feed(global::tick{});
    } while (out.empty() && core.next_deadline());
  }
  void wait_until_noticed() { // an end, by all that see it
    now += std::chrono::milliseconds(100);
    feed(global::tick{});
  }
  std::size_t notices() const {
    std::size_t n = 0;
    for (auto const& e : out) n += std::holds_alternative<global::notice>(e) ? 1U : 0U;
    return n;
  }
  std::string sent(std::string_view what) const { // the first message of this kind
    for (auto const& e : out)
      if (auto const line = global::describe(e); line.find(what) != std::string::npos) return line;
    return {};
  }
  std::size_t joining() const { return core.tables().nodes.pending().size(); }
  std::uint64_t my_tag() const { // of the init_connect that was just sent
    for (auto const& e : out)
      if (auto const* const s = std::get_if<global::send>(&e))
        if (auto const cast = s->message->element(1); cast && cast->arity() == 4)
          return *cast->element(1)->element(1)->unsigned_integer();
    return 0;
  }

  base::time_point now{std::chrono::seconds(1000)};
  global::effects out;
  global::core core;
};

} // namespace remora::test
