// What a node says of peers that run another release.
#include "door/install.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>

#include <algorithm>
#include <chrono>
#include <string>

namespace hosts_peer_versions_test {

using namespace remora;
using namespace std::chrono_literals;

TEST_CASE("peer versions: only a release before the last one is reported, and it stays connected") {
  for (bool const hidden : {false, true})
    for (std::string const version : {"0.2.0", "0.7.1-dev", "0.8.0", "0.10.0", "1.0.0", "unknown"}) {
      CAPTURE(hidden);
      CAPTURE(version);
      test::world w(1);
      node::core_options options;
      options.hidden = hidden;
      auto& node = w.add("a@h", options);
      auto const ours = door::install(node, {.version = "0.9.0"}, {.pg_scopes = {"pg"}});
      auto const theirs = door::install(w.add("b@h", options), {.version = version}, {.pg_scopes = {"pg"}});
      node.connect(etf::atom("b@h"));
      w.pass(1s);
      node.count_as_member("b@h"); // The gateway does this for a hidden companion.
      w.pass(1s);
      auto const reports = std::ranges::count_if(w.take_trace(), [&](std::string const& line) {
        return line.find("b@h runs remora " + version) != std::string::npos &&
               line.find("upgrade the whole cluster to 0.8.0") != std::string::npos;
      });
      CHECK(reports == (version.starts_with("0.2") || version.starts_with("0.7") ? 1 : 0));
      CHECK(node.connected("b@h"));
    }
}

} // namespace hosts_peer_versions_test
