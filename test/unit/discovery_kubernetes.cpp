// The requests of a Kubernetes source: fallbacks, warnings and Retry-After. test/discovery/kubernetes.py has a real server.
#include "discovery/endpoints.hpp"
#include "discovery/watched_list.hpp"
#include "unit/discovery_paper.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

namespace discovery_kubernetes_test {

using namespace remora;
using namespace remora::discovery;
using namespace std::chrono_literals;
using test::lines;
using paper = test::discovery_paper;

namespace {

kubernetes shop(std::string selector = {}) {
  return {.basename = "n",
          .ns = "shop",
          .selector = std::move(selector),
          .server = "https://k",
          .token_file = "t",
          .ca_file = "c"};
}

options only(kubernetes const& k) {
  auto o = test::custom_only();
  o.sources = {k};
  return o;
}

document list_of(std::string_view kind, std::string_view items = {}) {
  return {200, fmt::format(R"({{"kind":"{}List","items":[{}]}})", kind, items)};
}
document forbidden() { return {403, ""}; }
document endpoints_with(std::string_view ip) {
  return list_of("Endpoints", fmt::format(R"({{"subsets":[{{"addresses":[{{"ip":"{}"}}]}}]}})", ip));
}

std::string pod(std::string_view ip, std::string_view ready = "True", std::string_view phase = "Running",
                std::string_view metadata = "{}") {
  return fmt::format(R"({{"metadata":{},"spec":{{"hostname":"p","subdomain":"s"}},"status":{{"phase":"{}",)"
                     R"("podIPs":[{{"ip":"{}"}}],"conditions":[{{"type":"Ready","status":"{}"}}]}}}})",
                     metadata, phase, ip, ready);
}

constexpr std::string_view slices_url = "https://k/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices";

} // namespace

TEST_CASE("kubernetes: slices are the default, and Endpoints stand in while they are forbidden") {
  paper p(only(shop()));
  CHECK(p.start() == lines{fmt::format("ask 1 watch {}?watch=1", slices_url),
                           fmt::format("ask 2 http_get {}", slices_url)});
  CHECK(p.answer(2, forbidden()) == lines{"ask 3 http_get https://k/api/v1/namespaces/shop/endpoints"});
  CHECK(p.answer(3, endpoints_with("10.0.0.1")) == lines{"forget 1", "connect companion n@10.0.0.1"});
  p.up("n@10.0.0.1");
  for (question_id id = 4; id < 12; id += 2) { // The pod terminates, so Endpoints leave it out.
    CHECK(paper::count(p.pass(5s), fmt::format("ask {} http_get {}", id, slices_url)) == 1);
    p.answer(id, forbidden());
    CHECK(paper::count(p.answer(id + 1, endpoints_with("10.0.0.2")), "disconnect") == 0);
    p.up("n@10.0.0.2");
  }
  p.pass(5s);
  CHECK(paper::count(p.answer(12, list_of("EndpointSlice", "{}")), "ask 13 watch") == 1);
}

TEST_CASE("kubernetes: a selector that matches no Service is tried on pods, which are then watched") {
  paper p(only(shop("a=b")));
  p.start();
  CHECK(paper::count(p.answer(2, list_of("EndpointSlice")),
                     "ask 3 http_get https://k/api/v1/namespaces/shop/pods?labelSelector=a%3Db&") == 1);
  auto const effects = p.answer(3, list_of("Pod", pod("10.0.0.1")));
  CHECK(paper::count(effects, "forget 1") == 1);
  CHECK(paper::count(effects, "ask 4 watch https://k/api/v1/namespaces/shop/pods?") == 1);
  CHECK(paper::count(effects, "connect companion n@10.0.0.1") == 1);
}

TEST_CASE("kubernetes: a selector that matches nothing is one warning, and no round fails") {
  paper p(only(shop("a=b")));
  p.start();
  p.answer(2, list_of("EndpointSlice"));
  CHECK(
      p.answer(3, list_of("Pod")) ==
      lines{
          "tell source_failed kubernetes n@shop?a=b: no_such_name: in the namespace shop, the selector `a=b` "
          "matches no Service, and no pod",
          "tell refreshed ok []"});
  CHECK(p.c.status().sources.front().answered);
  CHECK(p.c.status().sources.front().trouble);
  p.pass(5s);
  p.answer(4, list_of("EndpointSlice"));
  CHECK(p.answer(5, list_of("Pod")) == lines{"tell refreshed ok []"});
  p.pass(5s);
  p.answer(6, list_of("EndpointSlice", "{}")); // A Service without pods is no mistake.
  CHECK_FALSE(p.c.status().sources.front().trouble);
}

TEST_CASE("kubernetes: a role that forbids everything is an error") {
  paper p(only(shop("a=b")));
  p.start();
  p.answer(2, forbidden());
  p.answer(3, forbidden());
  CHECK(paper::count(p.answer(4, forbidden()), "tell refreshed discovery_failed") == 1);
  CHECK_FALSE(p.c.status().sources.front().answered);
}

namespace {

std::string slice(std::string const& name, std::string const& ip, bool is_terminating = false) {
  return fmt::format(
      R"({{"metadata": {{"name": "{}"}}, "endpoints": [{{"addresses": ["{}"], "conditions": {{"terminating": {}}}}}]}})",
      name, ip, is_terminating);
}

document slice_list(std::string const& items) {
  return {200, fmt::format(R"({{"kind": "EndpointSliceList", "items": [{}]}})", items)};
}

std::string watch_event(std::string const& type, std::string const& object) {
  return fmt::format("{{\"type\": \"{}\", \"object\": {}}}\n", type, object);
}

} // namespace

TEST_CASE("kubernetes: the events of a watch change the list without a request") {
  paper p(only(shop()));
  p.start();
  auto const hear = [&](std::string bytes) { return p.on(packet{1, std::move(bytes), ""}); };
  CHECK(hear(watch_event("ADDED", slice("b", "10.0.0.2"))).empty());
  CHECK(paper::count(p.answer(2, slice_list(slice("a", "10.0.0.1"))), "connect") == 2);
  auto const modified = watch_event("MODIFIED", slice("b", "10.0.0.3"));
  CHECK(hear(modified.substr(0, 30)).empty());
  CHECK(hear(modified.substr(30)) == lines{"connect companion n@10.0.0.3"});
  CHECK(hear(watch_event("BOOKMARK", "{}") + watch_event("DELETED", slice("a", "10.0.0.1"))).empty());
  CHECK(p.c.roster().nodes == lines{"n@10.0.0.3"});
}

TEST_CASE("kubernetes: an event that cannot be used costs one list") {
  for (auto const& bytes : {watch_event("ERROR", R"({"kind": "Status", "code": 410})"), std::string("{\n"),
                            std::string(watched_list::pending_bytes_max + 1, ' ')}) {
    paper p(only(shop()));
    p.start();
    p.answer(2, slice_list(slice("a", "10.0.0.1")));
    CHECK(paper::count(p.on(packet{1, bytes, ""}), "ask") == 1);
  }
}

TEST_CASE("kubernetes: the roster has terminating pods, and names a source that has not answered in full") {
  auto o = only(shop());
  o.sources.emplace_back(node_list{{"fixed@h"}});
  paper p(o);
  p.start();
  CHECK(p.c.roster().gap.ends_with("has not answered yet"));
  p.answer(2, slice_list(slice("a", "10.0.0.1", true)));
  CHECK(p.c.roster().gap.empty());
  CHECK(p.c.roster().nodes == lines{"n@10.0.0.1", "fixed@h"});
  CHECK(p.c.roster().partial_sources.empty());
  p.pass(20s);
  CHECK(p.c.roster().gap.find("has failed") != std::string::npos);
}

TEST_CASE("kubernetes: Endpoints cannot list every running pod") {
  paper p(only(shop()));
  p.start();
  p.answer(2, forbidden());
  p.answer(
      3, document{
             200,
             R"({"kind": "EndpointsList", "items": [{"subsets": [{"addresses": [{"ip": "10.0.0.1"}]}]}]})"});
  CHECK(p.c.roster().partial_sources.size() == 1);
}

TEST_CASE("kubernetes: Retry-After holds polls, refreshes and watches, for ten minutes at most") {
  paper p(only(shop()));
  p.start();
  p.answer(2, document{429, "", 32s});
  CHECK(p.on(changed{1}).empty());
  p.answer(1, failed{cause::network, "it has ended"});
  CHECK(paper::count(p.on(refresh{9}), "reply 9 discovery_failed") == 1);
  CHECK(paper::count(p.pass(31s), "ask") == 0);
  CHECK(paper::count(p.pass(1s), "ask") == 2);
  p.answer(4, document{503, "", 24h});
  CHECK(paper::count(p.pass(599s), "ask") == 0);
  CHECK(paper::count(p.pass(1s), "ask") == 1);
}

TEST_CASE("kubernetes: Retry-After of a watch holds the watch") {
  auto o = only(shop());
  o.poll_interval = 0s;
  paper p(o);
  p.start();
  p.answer(2, list_of("EndpointSlice", "{}"));
  p.answer(1, failed{cause::server_error, "429", 20s});
  CHECK(p.pass(19s).empty());
  CHECK(paper::count(p.pass(1s), "ask 3 watch") == 1);
}

TEST_CASE("kubernetes: pods that are ready, not ready, terminating, finished or without an address") {
  auto k = shop("a=b");
  k.pods = true;
  auto const all =
      list_of("Pod", fmt::format(R"({},{},{},{},{{"status":{{"phase":"Pending"}}}})", pod("10.0.0.1"),
                                 pod("10.0.0.2", "False"),
                                 pod("10.0.0.3", "True", "Running", R"({"deletionTimestamp":"t"})"),
                                 pod("10.0.0.4", "False", "Succeeded")));
  auto const read = [&] { return read_endpoints(k, {.basename = "n"}, all, 100); };
  CHECK(read().nodes == lines{"n@10.0.0.1"});
  CHECK(read().not_ready == lines{"n@10.0.0.2", "n@10.0.0.3"});
  CHECK_FALSE(read().trouble);
  k.not_ready = true;
  CHECK(read().nodes == lines{"n@10.0.0.1", "n@10.0.0.2"});
  k.service = "other";
  CHECK(find_wrong(k, {}));
  k.how = addressing::hostname;
  CHECK_FALSE(find_wrong(k, {}));
  CHECK(read().nodes.empty());
  k.service = "s";
  CHECK(read().nodes.front() == "n@p.s.shop.svc.cluster.local");
}

TEST_CASE("kubernetes: of two Services, the one that has host names counts") {
  auto k = shop("a=b");
  k.how = addressing::hostname;
  constexpr std::string_view ordinary = R"({"metadata":{"labels":{"kubernetes.io/service-name":"web"}},
      "endpoints":[{"addresses":["10.0.0.1"]},{"addresses":["10.0.0.2"]}]})";
  constexpr std::string_view headless = R"({"metadata":{"labels":{"kubernetes.io/service-name":"s"}},
      "endpoints":[{"addresses":["fd00::1"],"hostname":"p"}]})";
  auto const both = read_endpoints(k, {.basename = "n"},
                                   list_of("EndpointSlice", fmt::format("{},{}", ordinary, headless)), 100);
  CHECK(both.nodes == lines{"n@p.s.shop.svc.cluster.local"});
  CHECK_FALSE(both.trouble);
  CHECK(read_endpoints(k, {.basename = "n"}, list_of("EndpointSlice", ordinary), 100).trouble);
}

} // namespace discovery_kubernetes_test
