// A runtime inside a program that has its own threads, signals and io_context.
#include "io/asio.hpp"
#include "remora.hpp"

#include <doctest/doctest.h>

#include <csignal>
#include <numeric>
#include <thread>

namespace io_embedding_test {

using namespace remora;

runtime_options unreachable_node() {
  return {.name = "embedded@127.0.0.1", .cookie = "cookie", .accept = false, .handle_signals = false};
}

TEST_CASE("embedding: what another thread posts runs in order, and it can stop the node") {
  runtime service(unreachable_node());
  std::vector<int> seen;
  std::jthread const poster([&] {
    for (int i = 0; i < 1000; ++i) (void)service.post([&seen, i] { seen.push_back(i); });
    (void)service.post([&](node::self me) -> node::task<> { co_await me.blocking([&] { service.stop(); }); });
  });
  CHECK(service.run().status == run_status::left);
  std::vector<int> expected(1000);
  std::iota(expected.begin(), expected.end(), 0);
  CHECK(seen == expected);
  CHECK_FALSE(service.post([] {}));
}

TEST_CASE("embedding: a process that was spawned before the start can be called by its pid") {
  struct echo : node::server {
    answer handle_call(node::self, node::caller const&, etf::view request) override {
      return etf::term(request);
    }
  };
  runtime service(unreachable_node());
  auto const early = service.spawn(node::serve<echo>());
  bool answered = false;
  REQUIRE(service.post([&](node::self me) -> node::task<> {
    answered = (co_await me.call(early, etf::make(1), std::chrono::minutes(1))).has_value();
    service.stop();
  }));
  service.run();
  CHECK(answered);
}

TEST_CASE("embedding: posting has a limit") {
  runtime service(unreachable_node());
  std::size_t accepted = 0;
  while (service.post([] {})) ++accepted;
  CHECK(accepted == runtime::posted_max);
}

TEST_CASE("embedding: a shared context goes on after the node has left, and signals stay the program's") {
  boost::asio::io_context context;
  runtime service(unreachable_node(), context);
  auto const handler_of = [](int number) {
    struct sigaction action {};
    sigaction(number, nullptr, &action);
    return action.sa_handler;
  };
  auto const before = handler_of(SIGTERM);
  std::vector<std::string> steps;
  REQUIRE(service.post([&](node::self me) -> node::task<> {
    co_await me.blocking([] {});
    if (handler_of(SIGTERM) == before && context.get_executor().running_in_this_thread())
      steps.emplace_back("node");
    service.stop();
  }));
  service.start([&](run_result const& result) {
    if (result.status == run_status::left) steps.emplace_back("left");
    boost::asio::post(context, [&] {
      steps.emplace_back("program");
      context.stop();
    });
  });
  context.run();
  CHECK(steps == std::vector<std::string>{"node", "left", "program"});
}

TEST_CASE("embedding: a failed start is reported on the shared context") {
  boost::asio::io_context context;
  runtime service({.name = "no host", .cookie = "cookie"}, context);
  auto status = run_status::left;
  service.start([&](run_result const& result) { status = result.status; });
  context.run();
  CHECK(status == run_status::bad_name);
}

} // namespace io_embedding_test
