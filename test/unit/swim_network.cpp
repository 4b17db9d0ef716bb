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

} // namespace swim_network_test
