#include "swim/local_load.hpp"
#include "swim/network_quality.hpp"

#include <doctest/doctest.h>

namespace swim_network_test {

using namespace remora;
using namespace std::chrono_literals;

TEST_CASE("membership: one late answer is no slow network, two are, and a minute later both are forgotten") {
  swim::network_quality network;
  base::time_point now{};
  std::uint32_t sequence = 0;
  auto const probe = [&](base::duration round_trip) {
    network.probe_sent(++sequence, 1, now);
    network.ack_received(sequence, 1, now + round_trip);
    now += 1s;
  };
  probe(1ms);
  probe(500ms);
  CHECK(network.slow_round_trip() == 1ms);
  probe(300ms);
  CHECK(network.slow_round_trip() == 300ms);
  for (int i = 0; i < 61; ++i) probe(2ms);
  CHECK(network.slow_round_trip() == 2ms);
}

TEST_CASE("membership: members that answer after they were declared dead are no slow network") {
  swim::network_quality network;
  for (std::uint32_t const member : {1U, 2U}) {
    base::time_point const now{member * 5s};
    network.probe_sent(member, member, now);
    network.member_died(member);
    network.ack_received(member, member, now + 1s);
  }
  CHECK(network.slow_round_trip() == 0s);
}

TEST_CASE("membership: a node slows down while its timers are late, and not for a pause") {
  swim::local_load load;
  load.timer_fired(30s);
  load.timer_fired(50ms);
  CHECK(load.slowdown() == 1);
  load.timer_fired(50ms);
  CHECK(load.slowdown() == 3);
  for (int i = 0; i < 10; ++i) load.timer_fired(5s);
  CHECK(load.slowdown() == 8);
  for (int i = 0; i < 8; ++i) load.timer_fired(1ms);
  CHECK(load.slowdown() == 1);
}

} // namespace swim_network_test
