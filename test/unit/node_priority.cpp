// Priority messages (EEP 76) that native processes send, also before their peer's flags are known.
#include "support/frames.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>

namespace node_priority_test {

using namespace remora;
using namespace remora::test;

TEST_CASE("priority: messages and exits to a priority alias overtake the others") {
  world w;
  auto& a = w.add("a@h");
  auto* home = &a;
  SUBCASE("on the same node") {}
  SUBCASE("on another node") { home = &w.add("b@h"); }
  auto const sleeper =
      w.spawn(*home, [](node::self me) -> node::task<> { co_await me.sleep(std::chrono::hours(1)); });
  auto sender = w.as(w.probe(a));
  auto receiver = w.as(sleeper);
  receiver.trap_exit(true);
  auto const alias = receiver.alias(true);
  sender.send(alias, t("late"));
  sender.send(receiver.alias(), t("later"), node::urgency::priority);
  sender.send(alias, t("first"), node::urgency::priority);
  sender.exit_other(alias, t("second"), node::urgency::priority);
  w.run();
  auto const& urgent = receiver.raw().urgent;
  REQUIRE(urgent.size() == 2);
  CHECK(urgent[0].message->is_atom("first"));
  CHECK(urgent[1].message->element(2)->is_atom("second"));
  CHECK(receiver.raw().mailbox.size() == 2);
}

TEST_CASE("priority: a peer before OTP 28 gets an ordinary message, and no exit to an alias") {
  world w;
  auto sender = w.as(w.probe(w.add("a@h")));
  auto const& old = w.raw("r@h", dist::flag::ours & ~dist::flag::altact_sig);
  etf::reference const alias{.node = etf::atom("r@h"), .creation = 50, .count = 3, .words = {1, 2, 3}};
  for (std::size_t const logged : {2U, 3U}) { // The first two wait for the connection.
    sender.send(alias, t("first"), node::urgency::priority);
    sender.exit_other(alias, t("second"), node::urgency::priority);
    w.run();
    REQUIRE(old.log.size() == logged);
    CHECK(old.log.back().starts_with("{33,"));
  }
}

} // namespace node_priority_test
