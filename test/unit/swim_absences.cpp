// The cause of an absence does not depend on the order in which reports and losses arrive.
#include "swim/absences.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <numeric>
#include <string>
#include <variant>
#include <vector>

namespace swim_absences_test {

using remora::swim::absences;
using remora::swim::condition;
using events = std::vector<absences::event>;

namespace {

// It knows the VM `vm` and its companion `mate`.
class observer {
public:
  observer() {
    hear({absences::reached{"vm"}, absences::reached{"mate"},
          absences::reported{"mate", condition::running, "mate"},
          absences::reported{"vm", condition::running, "mate"}});
  }
  // It returns the changes.
  std::string hear(events const& all) {
    std::string out;
    for (auto const& one : all)
      for (auto const& effect : core.handle(one, now_ += std::chrono::seconds(1)))
        out += std::visit([](auto const& which) { return describe(which); }, effect);
    return out;
  }
  std::string causes() const {
    std::string out;
    for (auto const& one : core.all()) out += describe(one);
    return out;
  }

  absences core;

private:
  static std::string describe(remora::swim::absence const& one) {
    return fmt::format("{} {};", one.node, name_of(one.cause));
  }
  static std::string describe(absences::ask_epmd const& ask) { return fmt::format("ask {};", ask.node); }
  remora::base::time_point now_{};
};

void check_all_orders(events const& all, std::string const& causes) {
  std::vector<std::size_t> order(all.size());
  std::iota(order.begin(), order.end(), 0);
  for (bool has_more = true; has_more; has_more = std::ranges::next_permutation(order).found) {
    observer one;
    for (auto const i : order) one.hear({all[i]});
    REQUIRE(one.causes() == causes);
  }
}

absences::event vm_is(condition is) { return absences::reported{"vm", is, "mate"}; }
absences::event closed(std::string node) { return absences::lost{std::move(node), true}; }

} // namespace

TEST_CASE("absences: a crash and a stop, in any order of their events") {
  absences::reported const leaves{"mate", condition::stopped, "mate"};
  check_all_orders({vm_is(condition::crashed), leaves, closed("vm"), closed("mate")},
                   "mate stopped;vm crashed;");
  check_all_orders({absences::reported{"vm", condition::stopped, ""}, vm_is(condition::crashed), leaves,
                    closed("vm"), closed("mate")},
                   "mate stopped;vm stopped;");
}

TEST_CASE("absences: a companion that ends with its VM is marked, and one that ends alone is not") {
  observer one;
  one.hear({absences::reported{"mate", condition::stopped, "mate"}, closed("mate")});
  CHECK_FALSE(one.core.all().at(0).follows_vm);
  one.hear({absences::reported{"vm", condition::crashed, "vm"}, closed("vm")});
  CHECK(one.core.all().at(0).follows_vm);
  CHECK(one.core.all().at(1).is_vm);
}

TEST_CASE("absences: a report counts only while its node is gone") {
  observer one;
  CHECK(one.hear({vm_is(condition::crashed)}).empty());
  CHECK(one.hear({vm_is(condition::running), closed("vm")}).empty());
  CHECK(one.hear({vm_is(condition::stopped)}) == "vm stopped;");
  CHECK(one.hear({absences::reached{"vm"}, closed("vm")}).empty());
  CHECK(one.hear({vm_is(condition::crashed)}) == "vm crashed;");
}

TEST_CASE("absences: a hang lasts until the companion ends it, or is lost itself") {
  observer one;
  CHECK(one.hear({vm_is(condition::hangs), closed("vm"), absences::reached{"vm"}}) == "vm hangs;");
  CHECK(one.hear({vm_is(condition::running)}) == "vm running;");
  CHECK(one.hear({vm_is(condition::hangs), closed("vm"), vm_is(condition::crashed)}) ==
        "vm hangs;vm crashed;");
  CHECK(one.hear({absences::reached{"vm"}, vm_is(condition::hangs), closed("mate")}) == "vm hangs;ask mate;");
  CHECK(one.causes().empty());
}

TEST_CASE("absences: without a report, only a closed connection and epmd together show a crash") {
  absences::not_registered const no_vm{"vm"};
  absences::not_registered const no_mate{"mate"};
  CHECK(observer().hear({absences::lost{"vm"}, absences::lost{"mate"}, no_mate, no_vm}).empty());
  CHECK(observer().hear({closed("vm"), no_vm}).empty());
  CHECK(observer().hear({closed("vm"), closed("mate"), no_mate, no_vm}) ==
        "ask mate;mate crashed;ask vm;vm crashed;");
  CHECK(observer().hear({closed("mate"), no_mate, closed("vm")}) == "ask mate;mate crashed;ask vm;");
  CHECK(observer().hear({closed("mate"), absences::reached{"mate"}, no_mate}) == "ask mate;");
  CHECK(observer().hear({vm_is(condition::stopped), closed("vm"), closed("mate"), no_mate}) ==
        "vm stopped;ask mate;mate stopped;");
  CHECK(observer().hear({absences::reported{"mate", condition::stopped, "mate"}, closed("mate"), closed("vm"),
                         no_vm}) == "mate stopped;ask vm;vm crashed;");
  CHECK(observer().hear({absences::reached{"plain"}, closed("plain")}).empty());
}

TEST_CASE("absences: the oldest give way at the limit, and no connected node does") {
  observer one;
  for (std::size_t i = 0; i < absences::records_max; ++i)
    one.hear({absences::reported{fmt::format("old{}", i), condition::stopped, ""}});
  CHECK(one.core.all().size() == absences::records_max - 2);
  CHECK_FALSE(one.core.find("old1"));
  CHECK(one.core.find("old2"));
  CHECK(one.hear({closed("mate"), absences::not_registered{"mate"}}) == "ask mate;mate crashed;");
}

} // namespace swim_absences_test
