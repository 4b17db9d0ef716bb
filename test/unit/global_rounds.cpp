// How a lock round treats a member that is slow, and one that hangs.
#include "unit/global_member.hpp"

#include <deque>
#include <map>

namespace global_rounds_test {

using namespace remora;
using namespace std::chrono_literals;

namespace {

// A companion with one member, which handles its calls in order and takes `per_name` for each registration.
struct beside_a_member : test::member_of {
  beside_a_member() : member_of({"p@h"}) {}

  void submit(std::uint32_t count) {
    for (std::uint32_t i = 0; i < count; ++i, ++submitted) {
      feed(global::request{submitted, global::request::what::register_name, etf::make(submitted),
                           test::pid_of("m@h", 10 + submitted)});
      collect();
    }
  }
  // The member hangs when it has registered so many names.
  void serve(base::duration per_name, std::size_t hangs_after = SIZE_MAX) {
    for (; !calls.empty() && registered < hangs_after; calls.pop_front()) {
      auto const call = calls.front();
      auto const request = etf::print(etf::term(*call->element(2)));
      if (request.starts_with("{register")) {
        ++registered;
        ++rounds.back();
        wait(per_name);
      }
      if (request.starts_with("{set_lock") && rounds.back() > 0) rounds.push_back(0);
      if (auto const tag = call->element(1)->element(1)->unsigned_integer()) {
        hears("p@h", fmt::format("{{{},true}}", *tag), global::role::registrar);
        collect();
      }
    }
  }
  void wait(base::duration time) {
    pass(time);
    collect();
  }
  void collect() {
    for (auto const& effect : out) {
      auto const* const sent = std::get_if<global::send>(&effect);
      if (sent != nullptr && sent->message->element(0)->is_atom("$gen_call") &&
          !sent->message->element(2)->is_atom())
        calls.push_back(sent->message);
      if (auto const* const answer = std::get_if<global::answer>(&effect)) {
        ++answers[answer->result.said];
        blamed = answer->result.node;
      }
    }
  }

  std::uint32_t submitted = 0;
  std::size_t registered = 0;
  std::deque<etf::term> calls;
  std::vector<std::size_t> rounds{0}; // The names of each.
  std::map<global::outcome::what, std::size_t> answers;
  etf::atom blamed;
};

} // namespace

TEST_CASE("global: a member that is slow and makes progress fails no round") {
  beside_a_member m;
  m.submit(300);
  m.serve(200ms);
  CHECK(m.answers[global::outcome::what::yes] == 300);
  CHECK(m.core.tables().names().size() == 300);
}

TEST_CASE("global: a round takes as many names as the members handle in a quarter of a second") {
  beside_a_member m;
  m.submit(228);
  m.serve(5ms);
  CHECK(m.rounds == std::vector<std::size_t>{128, 50, 50});
  m.submit(2'098);
  m.serve(10us);
  CHECK(m.rounds == std::vector<std::size_t>{128, 50, 50, 50, 1'024, 1'024});
}

TEST_CASE("global: a member that hangs in a round is named in time, also to the requests that wait") {
  beside_a_member m;
  m.submit(300);
  m.serve(1ms, 40);
  m.wait(global::options().call_timeout);
  CHECK(m.answers[global::outcome::what::timeout] == 300);
  CHECK(m.blamed == etf::atom("p@h"));
  CHECK(m.core.tables().names().size() == 0);
}

} // namespace global_rounds_test
