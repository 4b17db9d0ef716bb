// Of which cluster a node is: as it stands at epmd, byte by byte, and who is not to meet whom.
#include "dist/kind.hpp"

#include <doctest/doctest.h>

#include <string>

namespace dist_kind_test {

using namespace remora::dist;

namespace {

kind const shop = {{"cluster_id", "shop"}, {"release", "1.4"}};

std::string why_not(kind const& ours, std::optional<kind> const& theirs) {
  return find_difference(ours, theirs).value_or("they meet");
}

} // namespace

TEST_CASE("kind: as it is written, and back") {
  CHECK(write_kind({}).empty());
  CHECK(write_kind(shop) == "remora 1\ncluster_id=shop\nrelease=1.4\n");
  CHECK(read_kind(write_kind(shop)) == shop);
  CHECK(read_kind("remora 1\na=b=c\n") == kind{{"a", "b=c"}});
}

TEST_CASE("kind: another cluster_id is told from another requirement") {
  kind const ours = {{"build", "2"}, {"cluster_id", "shop"}};
  using enum failure_cause;
  CHECK(cause_of_difference(ours, kind{{"build", "1"}, {"cluster_id", "blog"}}) == other_cluster_id);
  CHECK(cause_of_difference(ours, kind{{"build", "1"}, {"cluster_id", "shop"}}) == other);
  CHECK(cause_of_difference(ours, kind{{"build", "2"}}) == other);
  CHECK(cause_of_difference({{"build", "2"}}, ours) == other);
  CHECK(cause_of_difference(ours, std::nullopt) == no_cluster_id);
  CHECK(cause_of_difference({{"build", "2"}}, std::nullopt) == other);
}

TEST_CASE("kind: what anybody may have written there is none") {
  for (std::string const wrong : {"", "remora", "remora 2\na=b\n", "remora 1\na=b", "remora 1\nab\n",
                                  "remora 1\na=\x1b[2J\n", "remora 1\na=\xff\n"})
    CHECK_FALSE(read_kind(wrong).has_value());
  CHECK_FALSE(read_kind("remora 1\na=" + std::string(kind_bytes_max, 'b') + "\n").has_value());
}

TEST_CASE("kind: those meet that say the same") {
  CHECK(why_not({}, {}) == "they meet");
  CHECK(why_not({}, shop) == "they meet");
  CHECK(why_not(shop, shop) == "they meet");
  CHECK(why_not(shop, kind{{"cluster_id", "blog"}, {"release", "1.4"}}) ==
        "its cluster_id is blog; that of this node is shop");
  CHECK(why_not(shop, kind{{"cluster_id", "shop"}}) == "it has no release; that of this node is 1.4");
  CHECK(why_not({{"cluster_id", "shop"}}, shop) == "its release is 1.4; this node has none");
  CHECK(why_not(shop, {}).starts_with("it publishes no cluster_id"));
  CHECK(why_not({{"release", "1.4"}}, {}).starts_with("it publishes no release"));
}

TEST_CASE("kind: what cannot be said") {
  CHECK_FALSE(find_wrong({}).has_value());
  CHECK_FALSE(find_wrong(shop).has_value());
  CHECK(find_wrong({{"", "x"}}) == "`=x` is not KEY=VALUE");
  CHECK(find_wrong({{"x", ""}}) == "`x=` is not KEY=VALUE");
  CHECK(find_wrong({{"x", "a\nb"}}) == "x must not contain control characters");
  auto const most = kind_bytes_max - std::string("remora 1\nx=\n").size();
  CHECK_FALSE(find_wrong({{"x", std::string(most, 'a')}}).has_value());
  CHECK(find_wrong({{"x", std::string(most + 1, 'a')}}) ==
        "takes 501 bytes in epmd; at most 500 are allowed");
}

TEST_CASE("kind: the companion says it for its VM") {
  CHECK(companion_beside("app@h") == "app_remora");
  CHECK(companion_beside("app_remora@h").empty());
}

} // namespace dist_kind_test
