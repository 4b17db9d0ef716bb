// A peer that reads is not disconnected for load, and one that does not read holds up nobody else for long.
#include "door/install.hpp"
#include "node/server.hpp"
#include "support/frames.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>

#include <memory>
#include <string>

namespace node_backpressure_test {

using namespace remora;
using namespace remora::test;
using namespace std::chrono_literals;

namespace {

constexpr std::size_t outbox_max = 400'000;
constexpr std::size_t callers = 200; // Their answers are five times the limit.

etf::term large() { return etf::make(std::string(10'000, 'x')); }

class generous : public node::server {
public:
  answer handle_call(node::self, node::caller const&, etf::view) override { return large(); }
};

struct burst {
  burst() : server(w.add("server@h", options())), client(w.add("client@h")) {
    w.socket_bytes = 30'000;
    door::install(server, {.version = "test"});
    door::install(client, {.version = "test"});
    server.functions().add("test", "now", 1,
                           [](node::self, etf::term) -> node::task<etf::term> { co_return large(); });
    server.functions().add("test", "later", 1, [](node::self me, etf::term) -> node::task<etf::term> {
      co_await me.sleep(100ms);
      co_return large();
    });
    w.spawn(server, node::serve(std::make_shared<generous>()), "generous");
    client.connect(etf::atom("server@h"));
    w.pass(1s);
  }
  static node::core_options options() {
    node::core_options o;
    o.limits.connection.out = {.high_mark = 4'000, .low_mark = 1'000, .bytes_max = outbox_max};
    o.limits.kept_bytes_per_peer_max = outbox_max;
    return o;
  }
  template <class Call>
  void all_call(Call call) {
    for (std::size_t i = 0; i < callers; ++i)
      w.spawn(client, [this, call](node::self me) -> node::task<> {
        auto const result = co_await call(me);
        if (result) ++answered;
      });
  }
  void all_run(std::string const& function, etf::term const& argument) {
    all_call([function, arguments = etf::make(etf::lst(argument))](node::self& me) {
      return me.rpc(etf::atom("server@h"), "test", function, arguments, 1min);
    });
  }

  void all_ask() {
    all_call([request = t("more")](node::self& me) {
      return me.call({"generous", "server@h"}, request, 1min);
    });
  }

  world w;
  node::core& server;
  node::core& client;
  std::size_t answered = 0;
};

} // namespace

TEST_CASE("backpressure: a burst of calls with large answers is answered in full") {
  burst s;
  s.w.stall("server@h", "client@h", true);
  SUBCASE("a function") { s.all_run("now", t("small")); }
  SUBCASE("a function that waits, so that all end at once") { s.all_run("later", t("small")); }
  SUBCASE("a function with large arguments") { s.all_run("now", large()); }
  SUBCASE("a function that waits, with large arguments") { s.all_run("later", large()); }
  SUBCASE("a server") { s.all_ask(); }
  s.w.pass(500ms);
  CHECK(s.server.outbox_bytes() < outbox_max / 2);
  s.w.stall("server@h", "client@h", false);
  s.w.pass(30s);
  CHECK(s.answered == callers);
  CHECK(s.server.counts().connections == 1);
}

TEST_CASE("backpressure: calls of a peer that has stopped reading wait for it") {
  burst s;
  s.w.stall("server@h", "client@h", true);
  s.all_run("now", t("small"));
  s.w.pass(20s);
  CHECK(s.server.connected("client@h"));
  SUBCASE("it reads again") {
    s.w.stall("server@h", "client@h", false);
    s.w.pass(1s);
    CHECK(s.answered == callers);
  }
  SUBCASE("it is lost, and they end") {
    auto const waiting = s.server.process_count();
    s.w.cut("server@h", "client@h");
    s.w.pass(1s);
    CHECK(s.server.process_count() + callers / 2 < waiting);
  }
}

TEST_CASE("backpressure: a server goes on serving others when one peer has stopped reading") {
  burst s;
  s.w.stall("server@h", "client@h", true);
  s.all_ask();
  s.w.pass(100ms);
  bool answered = false;
  s.w.spawn(s.server, [&](node::self me) -> node::task<> {
    auto const request = t("more");
    auto const result = co_await me.call({"generous", "server@h"}, request, 2s);
    answered = result.has_value();
  });
  s.w.pass(2s);
  CHECK(answered);
}

} // namespace node_backpressure_test
