// Messages that a process holds for a moment: which leave, which are withdrawn, and their order.
#include "support/frames.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>

namespace node_standby_test {

using namespace remora;
using namespace remora::test;

namespace {

// It has no thread, so the test says when the time is up.
struct scripted_standby final : node::standby {
  bool begin(std::uint64_t) override { return can_serve; }
  void add(base::bytes_view bytes, frames kind) override {
    pieces.push_back(bytes.size());
    held.bytes.append(bytes);
    ++held.withdrawable;
    if (kind == frames::committed) meet_full_socket();
  }
  node::held_bytes take_back() override { return std::exchange(held, {}); }

  void meet_full_socket() { held.commit(); }
  void write_all() { // These bytes reach no pipe.
    meet_full_socket();
    held.written = held.committed;
  }

  node::held_bytes held;
  std::vector<std::size_t> pieces;
  bool can_serve = true;
};

struct holding {
  holding() : a(w.add("a@h")), caller(w.probe(w.add("b@h"))), alias(w.as(caller).alias()) {
    a.set_standby(&standby);
    a.connect(etf::atom("b@h"));
    w.run();
  }

  lines received_after(std::function<void(node::self)> const& step) {
    w.spawn(a, [&](node::self me) -> node::task<> { co_return step(me); });
    w.run();
    return w.log(caller);
  }
  void hold(node::self me, std::string_view message) { a.hold(me.raw(), alias, t(message)); }

  scripted_standby standby;
  world w;
  node::core& a;
  etf::pid caller;
  etf::reference alias;
};

} // namespace

TEST_CASE_FIXTURE(holding, "standby: what is not withdrawn leaves at the end of the step") {
  CHECK(received_after([&](node::self me) {
          hold(me, "one");
          hold(me, "two");
          me.send(caller, t("three"));
        }) == lines{"one", "two", "three"});
}

TEST_CASE_FIXTURE(holding, "standby: only messages that the thread has not begun are withdrawn") {
  CHECK(received_after([&](node::self me) {
          hold(me, "written");
          standby.write_all();
          hold(me, "begun");
          standby.meet_full_socket();
          hold(me, "three");
          hold(me, "four");
          me.send(caller, t("later"));
          CHECK(a.withdraw_held(me.raw()) == 2);
        }) == lines{"begun", "later"});
}

TEST_CASE_FIXTURE(holding, "standby: a message that is sent in between is held too, in its place") {
  CHECK(received_after([&](node::self me) {
          hold(me, "one");
          me.send(caller, t("two"));
          hold(me, "three");
          CHECK(a.connection(1)->out().empty());
          CHECK(a.withdraw_held(me.raw()) == 1);
        }) == lines{"one", "two"});
}

TEST_CASE_FIXTURE(holding, "standby: the thread never has only a part of a write that TLS must repeat") {
  CHECK(received_after([&](node::self me) {
          auto& out = a.connection(1)->out();
          for (auto const* const message : {"one", "two"}) {
            me.send(caller, t(message));
            out.gather(); // The socket refuses them.
          }
          auto const refused = out.bytes();
          a.write_soon(me.raw(), caller.node);
          CHECK(standby.pieces == std::vector{refused});
        }) == lines{"one", "two"});
}

TEST_CASE_FIXTURE(holding, "standby: another holder releases the messages of the first") {
  CHECK(received_after([&](node::self me) {
          hold(me, "one");
          hold(w.as(w.probe(a)), "two");
          CHECK(a.withdraw_held(me.raw()) == 0);
        }) == lines{"one", "two"});
}

TEST_CASE_FIXTURE(holding, "standby: without a thread, nothing is held") {
  standby.can_serve = false;
  CHECK(received_after([&](node::self me) {
          hold(me, "one");
          CHECK(a.withdraw_held(me.raw()) == 0);
        }) == lines{"one"});
}

} // namespace node_standby_test
