// Which answers of a source count as evidence for automatic voters.
#include "discovery/evidence.hpp"

#include <doctest/doctest.h>

namespace remora::discovery_evidence_test {

using namespace std::chrono_literals;
using names = std::vector<std::string>;

namespace {

struct one_source {
  discovery::source what;
  discovery::source_evidence evidence{};
  base::time_point now{};

  discovery::roster after(base::duration time, names nodes, bool is_complete = true) {
    now += time;
    evidence.record(what, std::move(nodes), is_complete, 2, now);
    discovery::roster out;
    evidence.add_to(out, "s");
    return out;
  }
};

} // namespace

TEST_CASE("evidence: an empty answer is none, however long it lasts") {
  using namespace discovery;
  for (auto const& what :
       std::vector<source>{node_file{}, hosts_file{}, custom{}, dns_name{}, dns_service{}, kubernetes{}}) {
    one_source s{what};
    CHECK(s.after(0s, {}).gap == "the discovery source `s` lists no node, not even this one");
    CHECK(s.after(5s, {"a@h"}).gap.empty());
    CHECK(!s.after(5s, {}).gap.empty());
    CHECK(!s.after(1h, {}).gap.empty());
  }
  CHECK(one_source{node_list{}}.after(0s, {}).gap.empty());
}

TEST_CASE("evidence: the list of an epmd counts when running nodes have had the time to register again") {
  one_source s{discovery::epmd_hosts{}};
  CHECK(s.after(0s, {"new@h"}).confirm_at.has_value());
  CHECK(s.after(2s, {"new@h"}).confirm_at.has_value());
  CHECK(!s.after(1s, {"new@h"}).confirm_at.has_value());
  s.after(5s, {}, false);
  CHECK(s.after(5s, {"new@h"}).confirm_at.has_value());
}

TEST_CASE("evidence: a limited number of nodes stay in the roster for a while after epmd has dropped them") {
  one_source s{discovery::epmd_hosts{}};
  s.after(0s, {"a@h", "b@h"});
  CHECK(s.after(1h, {"c@h"}).nodes == names{"c@h", "a@h", "b@h"});
  CHECK(s.after(4s, {}).nodes == names{"a@h", "b@h"});
  CHECK(s.after(1s, {}).nodes.empty());
}

} // namespace remora::discovery_evidence_test
