// What a message costs a node, in instructions: two whole nodes in one thread (support/world.hpp), of which one asks and
// one is asked. instructions.sh runs it under callgrind, which counts what happens within node::core::received() alone.
//
//   hot_paths KIND COUNT
//
//   send    a message of 64 bytes to a process with a name
//   call    gen_server:call, there and back
//   rpc     erpc:call, there and back
//   door    one of 64 questions to the door that come in one message, there and back
//   room    a join and a leave from the VM's log, in a group of 3,000
//   lobby   the same in a group of 30,000
#include "door/install.hpp"
#include "node/server.hpp"
#include "support/world.hpp"

#include <fmt/format.h>

#include <cstdlib>
#include <string>
#include <string_view>

using namespace remora;
using namespace std::chrono_literals;
using etf::am;
using etf::make;
using etf::tup;

namespace {

constexpr int per_message = 64;

class echo final : public node::server {
  answer handle_call(node::self, node::caller const&, etf::view request) override {
    return etf::term(request);
  }
};

node::task<> sink(node::self me) {
  while (true) co_await me.receive();
}

// Once the group has its size, the oldest member leaves for each one that joins.
node::task<> churn(node::self me, int size, int count) {
  auto const change = [&](std::string_view what, int id) {
    auto member = me.pid();
    member.id = static_cast<std::uint32_t>(1'000 + id);
    return make(tup(am(what), am("pg"), am("group"), std::vector{member}));
  };
  std::vector log{make(tup(am("replay"), me.pid())), make(am("replayed"))};
  for (int i = 0; i < size + count; ++i) {
    log.push_back(change("join", i));
    if (i >= size) log.push_back(change("leave", i - size));
    if (i % per_message != 0) continue;
    auto const request = make(tup(am("entries"), std::exchange(log, {})));
    auto const refused = co_await me.call({"remora", "us@h"}, request, 5s);
    base::check(refused && (*refused)->what() == etf::kind::nil, "hot_paths: the log is accepted");
  }
}

node::task<> ask(node::self me, std::string_view kind, int count) {
  std::string const to = "us@h";
  auto const message = make(tup(me.pid(), std::string(64, 'x')));
  etf::builder calls;
  calls.tuple(2).atom("calls").list(per_message);
  for (int i = 0; i < per_message; ++i)
    calls.tuple(2).integer(i).tuple(2).atom("whereis_name").atom("nobody");
  auto const questions = make(tup(am("$gen_call"), tup(me.pid(), am("tag")), calls.nil().take()));
  for (int i = 0; i < count; ++i) {
    if (kind == "send") me.send({"sink", to}, message);
    if (kind == "call") co_await me.call({"echo", to}, message, 5s);
    if (kind == "rpc") co_await me.rpc(etf::atom(to), "erlang", "node", make(std::vector<int>{}), 5s);
    if (kind != "door" || i % per_message != 0) continue;
    me.send({"remora", to}, questions);
    co_await me.receive();
  }
}

} // namespace

int main(int argc, char** argv) {
  if (argc != 3) return fmt::print(stderr, "usage: hot_paths KIND COUNT\n"), 2;
  test::world w;
  node::core_options options;
  options.app_nodes = {"them@h"};
  auto& us = w.add("us@h", options);
  [[maybe_unused]] auto const installed =
      door::install(us, {.version = "0"}, {.pg_scopes = {"pg"}, .registry = global::options{}});
  auto& them = w.add("them@h");
  w.spawn(us, sink, "sink");
  w.spawn(us, node::serve<echo>(), "echo");
  w.run();
  them.connect(etf::atom("us@h"));
  w.run();
  std::string const kind = argv[1]; // NOLINT(cppcoreguidelines-pro-bounds-pointer-arithmetic)
  int const count =
      std::atoi(argv[2]); // NOLINT(cppcoreguidelines-pro-bounds-pointer-arithmetic,cert-err34-c)
  w.spawn(them, [&](node::self me) {
    if (kind == "room") return churn(me, 3'000, count);
    if (kind == "lobby") return churn(me, 30'000, count);
    return ask(me, kind, count);
  });
  w.run();
}
