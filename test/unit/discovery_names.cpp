// What sources say, read on paper: addresses, node names, the two files, endpoints, and which questions each
// kind of source asks.
#include "base/address.hpp"
#include "base/node_name.hpp"
#include "discovery/endpoints.hpp"
#include "discovery/files.hpp"
#include "discovery/lookup.hpp"
#include "discovery/node_name.hpp"

#include <doctest/doctest.h>

namespace discovery_names_test {

using namespace remora::discovery;

namespace {

std::string canonical(std::string_view text) {
  auto const a = remora::base::read_address(text);
  return a ? remora::base::write_address(*a) : "none";
}

using strings = std::vector<std::string>;

piece said(source const& s, question const& q, answer const& a, limits const& limit = {}) {
  return read(s, q, a, "me@own.host", limit);
}

strings asked(source const& s, std::string_view own_node = "me@own.host") {
  strings out;
  for (auto const& q : questions_of(s, own_node)) out.push_back(describe(q));
  return out;
}

kubernetes cluster() { return {.basename = "app", .ns = "prod", .server = "https://k8s", .slices = false}; }

// As the API server of 1.29 answers, shortened.
constexpr std::string_view endpoints_list = R"({
  "kind": "EndpointsList", "apiVersion": "v1", "metadata": {"resourceVersion": "4711"},
  "items": [
    {"metadata": {"name": "web", "namespace": "prod"},
     "subsets": [
       {"addresses": [
          {"ip": "10.2.0.7", "hostname": "web-0", "nodeName": "n1", "targetRef": {"kind": "Pod", "name": "web-0"}},
          {"ip": "FD00:0:0::1", "hostname": "web-1"}],
        "notReadyAddresses": [{"ip": "10.2.0.9", "hostname": "web-2"}],
        "ports": [{"port": 4369, "protocol": "TCP"}]},
       {"notReadyAddresses": [{"ip": "10.2.0.10"}], "ports": null}]},
    {"metadata": {"name": "empty", "namespace": "prod"}, "subsets": null},
    {"metadata": {"name": "none", "namespace": "prod"}}]})";

endpoints read_list(addressing how, std::string_view text = endpoints_list, unsigned status = 200) {
  auto k = cluster();
  k.how = how;
  return read_endpoints(k, {.basename = "app"}, document{status, std::string(text)}, 100);
}

// The same service with both families, as slices: 10.2.0.7 is ready, .8 does not say, .9 is not, and .10 is on its way
// out. Its service publishes all of them, so `ready` is no word against that.
constexpr std::string_view slices_list = R"({
  "kind": "EndpointSliceList", "apiVersion": "discovery.k8s.io/v1", "metadata": {"resourceVersion": "4712"},
  "items": [
    {"metadata": {"name": "web-x1", "labels": {"kubernetes.io/service-name": "web"}}, "addressType": "IPv4",
     "endpoints": [
       {"addresses": ["10.2.0.7"], "conditions": {"ready": true, "serving": true, "terminating": false},
        "hostname": "web-0", "targetRef": {"kind": "Pod", "name": "web-0"}},
       {"addresses": ["10.2.0.8", "10.2.1.8"], "hostname": "web-1"},
       {"addresses": ["10.2.0.9"], "conditions": {"ready": false}, "hostname": "web-2"},
       {"addresses": ["10.2.0.10"], "conditions": {"ready": true, "terminating": true}, "hostname": "web-3"}]},
    {"metadata": {"name": "web-x2", "labels": {"kubernetes.io/service-name": "web"}}, "addressType": "IPv6",
     "endpoints": [{"addresses": ["fd00::7"], "conditions": {"ready": true}, "hostname": "web-0"}]},
    {"metadata": {"name": "web-x3"}, "addressType": "IPv4", "endpoints": null}]})";

endpoints read_slices(std::string_view text = slices_list, addressing how = addressing::ip,
                      bool is_v6 = false) {
  auto k = cluster();
  k.how = how;
  k.slices = true;
  return read_endpoints(k, {.basename = "app", .is_v6 = is_v6}, document{200, std::string(text)}, 100);
}

} // namespace

TEST_CASE("discovery: IPv6 is written as RFC 5952 says") {
  // section 4.1: no leading zeros
  CHECK(canonical("2001:0db8::0001") == "2001:db8::1");
  // 4.2.1: shortened as much as possible
  CHECK(canonical("2001:db8:0:0:0:0:2:1") == "2001:db8::2:1");
  // 4.2.2: never a single group
  CHECK(canonical("2001:db8:0:1:1:1:1:1") == "2001:db8:0:1:1:1:1:1");
  CHECK(canonical("2001:db8::1:1:1:1:1") == "2001:db8:0:1:1:1:1:1");
  // 4.2.3: the longest run, of equal ones the first
  CHECK(canonical("2001:0:0:1:0:0:0:1") == "2001:0:0:1::1");
  CHECK(canonical("2001:db8:0:0:1:0:0:1") == "2001:db8::1:0:0:1");
  // 4.3: lower case
  CHECK(canonical("FD00::ABCD") == "fd00::abcd");
  // 5: IPv4 inside
  CHECK(canonical("::ffff:c000:201") == "::ffff:192.0.2.1");
  CHECK(canonical("::ffff:192.0.2.1") == "::ffff:192.0.2.1");
  CHECK(canonical("64:ff9b::192.0.2.33") == "64:ff9b::c000:221");
  CHECK(canonical("::") == "::");
  CHECK(canonical("::1") == "::1");
  CHECK(canonical("1::") == "1::");
  CHECK(canonical("1:2:3:4:5:6:7::") == "1:2:3:4:5:6:7:0");
  CHECK(canonical("1:2:3:4:5:6:7:8") == "1:2:3:4:5:6:7:8");
  CHECK(canonical("1:2:3:4:5:6:1.2.3.4") == "1:2:3:4:5:6:102:304");
  CHECK(canonical("192.0.2.1") == "192.0.2.1");
}

TEST_CASE("discovery: what is no address") {
  for (auto const* const text : {"",
                                 "1",
                                 "1.2.3",
                                 "1.2.3.4.5",
                                 "1.2.3.256",
                                 "01.2.3.4",
                                 "1..2.3",
                                 "1.2.3.",
                                 ".1.2.3",
                                 "a.b.c.d",
                                 "1.2.3.4 ",
                                 ":",
                                 ":::",
                                 "1:2:3:4:5:6:7",
                                 "1:2:3:4:5:6:7:8:9",
                                 "1:2:3:4:5:6:7::8",
                                 "1::2::3",
                                 "12345::",
                                 "g::",
                                 "::1%eth0",
                                 "[::1]",
                                 "1:2:3:4:5:6:7:1.2.3.4",
                                 "::1.2.3",
                                 "1.2.3.4::",
                                 ":1:2:3:4:5:6:7",
                                 "1:2:3:4:5:6:7:",
                                 "-1::",
                                 "1234567890123"})
    CHECK_MESSAGE(canonical(text) == "none", text);
  CHECK(remora::base::read_address("239.1.2.3")->is_multicast());
  CHECK(remora::base::read_address("ff02::1")->is_multicast());
  CHECK_FALSE(remora::base::read_address("192.0.2.1")->is_multicast());
  CHECK_FALSE(remora::base::read_address("fe80::1")->is_multicast());
}

TEST_CASE("discovery: names are made of a basename and a host") {
  CHECK(make_node_name("app", "host") == "app@host");
  CHECK(make_node_name("app", "a.example.org.") == "app@a.example.org.");
  CHECK(make_node_name("app", "10.0.0.1") == "app@10.0.0.1");
  CHECK(make_node_name("app", "FD00:0::1") == "app@fd00::1");
  CHECK(make_node_name("app", "[fd00::1]") == "app@fd00::1");
  for (auto const* const host :
       {"", ".", "..", "a..b", ".a", "a..", "fe80::1%eth0", "a b", "a@b", "a/b", "a\nb", "host:80"})
    CHECK_MESSAGE(!make_node_name("app", host), host);
  CHECK_FALSE(make_node_name("", "host"));
  CHECK(make_node_name("app", std::string(251, 'h'))->size() == 255);
  CHECK_FALSE(make_node_name("app", std::string(252, 'h')));
  CHECK(remora::base::basename_of("app@h") == "app");
  CHECK(remora::base::host_of("app@h") == "h");
  CHECK(remora::base::host_of("app").empty());
}

TEST_CASE("discovery: what is a node name") {
  for (auto const* const text : {"a@b", "a-b_c1@host.example", "a@fd00::1", "k\xc3\xb6ln@h", "a.b@h"})
    CHECK_MESSAGE(is_node_name(text), text);
  for (auto const* const text : {"", "a", "@", "a@", "@b", "a@b@c", "a b@h", "a@h\n", "a\x7f@h", "\xff@h",
                                 "a\t@h", "a\u009b@h", "\u202e@h", "a@h\u2028"})
    CHECK_MESSAGE(!is_node_name(text), text);
  std::string umlauts; // 255 characters are more bytes
  for (int i = 0; i < 253; ++i) umlauts += "\xc3\xbc";
  CHECK(is_node_name(umlauts + "@h"));
  CHECK_FALSE(is_node_name(umlauts + "\xc3\xbc@h"));
}

TEST_CASE("discovery: .hosts.erlang is read as net_adm reads it") {
  auto const all = read_hosts_file("%% our hosts\n'super.example.org'.\n'renat.example.org'. % the other\n"
                                   "grouse.\n\"fd00::1\".\n 'a' . 'b'.\n'a'.\n",
                                   100);
  CHECK(all.entries == strings{"super.example.org", "renat.example.org", "grouse", "fd00::1", "a", "b"});
  CHECK_FALSE(all.wrong);
  CHECK(read_hosts_file("'a'.\t'b'.", 100).entries == strings{"a", "b"});
  CHECK(read_hosts_file("", 100).entries.empty());
  CHECK_FALSE(read_hosts_file("% nothing", 100).wrong);
  CHECK(read_hosts_file("\xef\xbb\xbf'a'.\r\n'b'.", 100).entries == strings{"a", "b"});
}

TEST_CASE("discovery: what is wrong in .hosts.erlang is said with its line, the rest counts") {
  auto const dot = read_hosts_file("'a'.\nhost.example.org.\n'b'.\n", 100);
  CHECK(dot.entries == strings{"a", "b"});
  CHECK(dot.wrong == "line 2: it is not 'host'. with its dot");
  CHECK(read_hosts_file("'a'\n", 100).wrong.has_value());
  CHECK(read_hosts_file("'a", 100).wrong == "line 1: it is not 'host'. with its dot");
  CHECK(read_hosts_file("'a\n'.\n'b'.", 100).entries == strings{"b"});
  CHECK(read_hosts_file("{tuple}.\n", 100).wrong.has_value());
  CHECK(read_hosts_file("Host.\n", 100).wrong.has_value());
  CHECK(read_hosts_file("'a b'.\n'c'.", 100).wrong == "line 1: it has no host name");
  CHECK(read_hosts_file("'a\\", 100).wrong.has_value());
  auto const many = read_hosts_file("a. b. c.", 2);
  CHECK(many.entries.size() == 2);
  CHECK(many.wrong == "line 1: more than 2 entries");
  for (auto const* const text :
       {"'a. b. c'.", "'a'\n.", "'a' % .", R"(["a", "b"].)", R"(<<"a">>.)", "'a%b'."}) {
    auto const read = read_hosts_file(text, 100);
    CHECK_MESSAGE(read.entries.empty(), text);
    CHECK(read.wrong == "line 1: it is not 'host'. with its dot");
  }
}

TEST_CASE("discovery: a node file has a node a line") {
  auto const all = read_node_file("# ours\na@h\n  b@h  # the second\r\n\n\tc#1@h\na@h\nd@h", 100);
  CHECK(all.entries == strings{"a@h", "b@h", "c#1@h", "d@h"});
  CHECK_FALSE(all.wrong);
  auto const wrong = read_node_file("a@h\nb\nc@h d@h\ne@h\n", 100);
  CHECK(wrong.entries == strings{"a@h", "e@h"});
  CHECK(wrong.wrong == "line 2: it is not a valid node name (name@host)");
  CHECK(read_node_file("a@h\nb@h\nc@h", 2).wrong == "line 3: more than 2 entries");
  CHECK(read_node_file(std::string(1000, 'x'), 10).wrong->size() < 120);
}

TEST_CASE("discovery: each addressing of a Kubernetes document; not-ready addresses are apart") {
  CHECK(read_list(addressing::ip).not_ready == strings{"app@10.2.0.9", "app@10.2.0.10"});
  CHECK(read_list(addressing::ip).nodes == strings{"app@10.2.0.7", "app@fd00::1"});
  CHECK(read_list(addressing::pod).nodes ==
        strings{"app@10-2-0-7.prod.pod.cluster.local", "app@fd00--1.prod.pod.cluster.local"});
  CHECK(read_list(addressing::hostname).nodes ==
        strings{"app@web-0.web.prod.svc.cluster.local", "app@web-1.web.prod.svc.cluster.local"});
  for (auto const how : {addressing::ip, addressing::pod, addressing::hostname})
    CHECK_FALSE(read_list(how).trouble);
  auto const one = read_list(addressing::ip, R"({"kind":"Endpoints","metadata":{"name":"web"},
      "subsets":[{"addresses":[{"ip":"10.0.0.1"}]}]})");
  CHECK(one.nodes == strings{"app@10.0.0.1"});
  CHECK_FALSE(one.trouble);
  auto const none = read_list(addressing::ip, R"({"kind":"EndpointsList","items":[]})");
  CHECK(none.nodes.empty());
  CHECK_FALSE(none.trouble);
}

TEST_CASE("discovery: each source lists nodes whose host ends in a dot") {
  auto const nodes = [](source const& s, answer const& a, std::string_view own_node) {
    return read(s, questions_of(s, own_node).back(), a, own_node, {}).nodes;
  };
  names const registered{{"b"}};
  CHECK(nodes(epmd_hosts{{""}}, registered, "me@own.host.") == strings{"b@own.host."});
  for (auto const* const own : {"me@own.host", "me@own.host."}) {
    CHECK(nodes(epmd_hosts{{"db.test."}}, registered, own) == strings{"b@db.test."});
    CHECK(nodes(epmd_hosts{{"db.test"}}, registered, own) == strings{"b@db.test"});
    CHECK(read(hosts_file{"f"}, epmd_names{"db.test."}, registered, own, {}).nodes == strings{"b@db.test."});
  }
  epmd_hosts const absolute{{"own.host.", "db.test."}};
  CHECK(nodes(absolute, registered, "me@own.host") == strings{"b@db.test"});
  CHECK(nodes(absolute, registered, "me@own.host.") == strings{"b@db.test."});

  for (std::string const dot : {"", "."}) {
    auto const own = "me@own.host" + dot;
    CHECK(nodes(node_file{"f"}, text{"b@db.test.\n"}, own) == strings{"b@db.test" + dot});
    targets const records{{{.host = "one.test"}, {.host = "two.test."}, {.host = "10.0.0.1"}}};
    CHECK(nodes(dns_service{"", "_s._tcp.test"}, records, own) ==
          strings{"me@one.test" + dot, "me@two.test" + dot, "me@10.0.0.1"});
    document const listed{.status = 200, .body = std::string(endpoints_list)};
    auto pods = cluster();
    CHECK(nodes(pods, listed, own).at(0) == "app@10.2.0.7");
    pods.how = addressing::pod;
    CHECK(nodes(pods, listed, own).at(0) == "app@10-2-0-7.prod.pod.cluster.local" + dot);
    pods.how = addressing::hostname;
    pods.domain = "cluster.local.";
    CHECK(nodes(pods, listed, own).at(0) == "app@web-0.web.prod.svc.cluster.local" + dot);
  }
}

TEST_CASE("discovery: what is wrong in a Kubernetes document is said, the rest counts") {
  auto const why = [](std::string_view text, addressing how = addressing::ip, unsigned status = 200) {
    auto const got = read_list(how, text, status);
    REQUIRE_MESSAGE(got.trouble, text);
    return got.trouble->why;
  };
  CHECK(why(endpoints_list.substr(0, 300)) == cause::bad_answer); // truncated
  CHECK(why("") == cause::bad_answer);
  CHECK(why("<html>") == cause::bad_answer);
  CHECK(why("[]") == cause::bad_answer);
  CHECK(why(R"({"kind":"PodList","items":[]})") == cause::bad_answer);
  CHECK(why(R"({"kind":"EndpointsList","items":{}})") == cause::bad_answer);
  CHECK(why(R"({"kind":"Endpoints","subsets":7})") == cause::bad_answer);
  CHECK(why(R"({"kind":"EndpointsList","metadata":{"continue":"abc"},"items":[]})") == cause::bad_answer);
  CHECK(why(std::string(100, '[') + std::string(100, ']')) == cause::bad_answer); // deeper than a document is

  auto const partial = read_list(addressing::ip, R"({"kind":"Endpoints","subsets":[
      {"addresses":[{"ip":"10.0.0.1"},{"ip":"x"},{"ip":7},{},"a",{"ip":"10.0.0.2"}]}, {"addresses":{}}]})");
  CHECK(partial.nodes == strings{"app@10.0.0.1", "app@10.0.0.2"});
  CHECK(partial.trouble->why == cause::bad_answer);
  auto const nameless = read_list(addressing::hostname, R"({"kind":"Endpoints","metadata":{"name":"web"},
      "subsets":[{"addresses":[{"ip":"10.0.0.1"},{"ip":"10.0.0.2","hostname":"web-1"}]}]})");
  CHECK(nameless.nodes == strings{"app@web-1.web.prod.svc.cluster.local"});
  CHECK(nameless.trouble->text.find("StatefulSet") != std::string::npos);
  auto many = cluster();
  CHECK(
      read_endpoints(many, {.basename = "app"}, document{200, std::string(endpoints_list)}, 1).trouble->why ==
      cause::too_large);
  auto const cut = read_list(addressing::ip, R"({"kind":"Endpoints","metadata":{"name":"web","annotations":{
      "endpoints.kubernetes.io/over-capacity":"truncated"}},"subsets":[{"addresses":[{"ip":"10.0.0.1"}]}]})");
  CHECK(cut.nodes == strings{"app@10.0.0.1"});
  CHECK(cut.trouble->text.find("use `slices` to list all") != std::string::npos);
}

TEST_CASE("discovery: EndpointSlices: who is ready, of one family") {
  auto const all = read_slices();
  CHECK(all.nodes == strings{"app@10.2.0.7", "app@10.2.0.8"});
  CHECK(all.not_ready == strings{"app@10.2.0.9", "app@10.2.0.10"});
  CHECK_FALSE(all.trouble);
  CHECK(read_slices(slices_list, addressing::ip, true).nodes == strings{"app@fd00::7"});
  CHECK(read_slices(slices_list, addressing::hostname).nodes ==
        strings{"app@web-0.web.prod.svc.cluster.local", "app@web-1.web.prod.svc.cluster.local"});
  auto k = cluster();
  k.slices = k.not_ready = true;
  auto const more = read_endpoints(k, {.basename = "app"}, document{200, std::string(slices_list)}, 100);
  CHECK(more.nodes == strings{"app@10.2.0.7", "app@10.2.0.8", "app@10.2.0.9"});
  CHECK(more.not_ready == strings{"app@10.2.0.10"}); // it will not come back
}

TEST_CASE("discovery: EndpointSlices that are not all, or none") {
  for (
      std::string_view const text :
      {R"({"kind":"EndpointSliceList","metadata":{"continue":"abc"},"items":[]})",
       R"({"type":"BOOKMARK","object":{"kind":"EndpointSlice","metadata":{"resourceVersion":"9"}}})",
       R"({"type":"ERROR","object":{"kind":"Status","code":410,"reason":"Expired"}})",
       R"({"kind":"Status","code":410})", R"({"kind":"EndpointsList","items":[]})",
       R"({"kind":"EndpointSliceList","items":[{"endpoints":{}}]})",
       R"({"kind":"EndpointSliceList","items":[{"endpoints":[{"addresses":[]}]}]})",
       R"({"kind":"EndpointSliceList","items":[{"endpoints":[{"addresses":["a.example"]}],"addressType":"FQDN"}]})"}) {
    CAPTURE(text);
    auto const got = read_slices(text);
    CHECK(got.nodes.empty());
    REQUIRE(got.trouble);
    CHECK(got.trouble->why == cause::bad_answer);
  }
  auto k = cluster();
  k.slices = true;
  auto const gone = read_endpoints(k, {.basename = "app"}, document{410, R"({"kind":"Status"})"}, 100);
  CHECK(gone.trouble->text == "the API server answered 410");
  auto const old = read_endpoints(k, {.basename = "app"}, document{404, ""}, 100);
  CHECK(old.trouble->text == "the API server answered 404; it has no EndpointSlices");
}

TEST_CASE("discovery: each status of the API server is a cause of its own, in its own words") {
  auto const refused = [](unsigned status) {
    return *read_list(addressing::ip, R"({"kind":"Status","message":"endpoints is\nforbidden"})", status)
                .trouble;
  };
  CHECK(refused(401).why == cause::unauthorized);
  CHECK(refused(403).why == cause::forbidden);
  CHECK(refused(403).text ==
        "the API server answered 403: endpoints is forbidden; the service account's role needs "
        "`get` and `list` of endpoints");
  CHECK(refused(404).why == cause::no_such_name);
  CHECK(refused(429).why == cause::server_error);
  CHECK(refused(500).why == cause::server_error);
  CHECK(refused(503).why == cause::server_error);
  CHECK(refused(302).why == cause::bad_answer);
  CHECK(read_list(addressing::ip, "no json", 500).trouble->text == "the API server answered 500");
}

TEST_CASE("discovery: what the API server is asked") {
  auto k = cluster();
  CHECK(endpoints_target(k) == "/api/v1/namespaces/prod/endpoints");
  k.service = "web";
  CHECK(endpoints_target(k) == "/api/v1/namespaces/prod/endpoints/web");
  k.selector = "app=web,tier in (a b)";
  CHECK(endpoints_target(k) ==
        "/api/v1/namespaces/prod/endpoints?labelSelector=app%3Dweb%2Ctier%20in%20%28a%20b%29"
        "&fieldSelector=metadata.name%3Dweb");
  k.service = {};
  CHECK(endpoints_target(k) ==
        "/api/v1/namespaces/prod/endpoints?labelSelector=app%3Dweb%2Ctier%20in%20%28a%20b%29");
  k.slices = true;
  k.selector = "app=web";
  std::string const slices = "/apis/discovery.k8s.io/v1/namespaces/prod/endpointslices";
  CHECK(endpoints_target(k) == slices + "?labelSelector=app%3Dweb");
  k.service = "web";
  CHECK(endpoints_target(k) == slices + "?labelSelector=kubernetes.io%2Fservice-name%3Dweb%2Capp%3Dweb");
  k.service = k.selector = {};
  CHECK(endpoints_target(k) == slices);
  CHECK(changes_target(k) == slices + "?watch=1");
}

TEST_CASE("discovery: what each kind of source asks") {
  CHECK(asked(node_list{{"a@h"}}).empty());
  CHECK(asked(epmd_hosts{{"", "h2"}}) == strings{"epmd_names own.host", "epmd_names h2"});
  CHECK(asked(dns_name{"app", "all.example"}) ==
        strings{"resolve a all.example", "resolve aaaa all.example"});
  CHECK(asked(dns_name{"app", "all.example"}, "me@10.0.0.1") == strings{"resolve a all.example"});
  CHECK(asked(dns_name{"app", "all.example"}, "me@fd00::1") == strings{"resolve aaaa all.example"});
  CHECK(asked(dns_service{"app", "_epmd._tcp.example"}) == strings{"resolve srv _epmd._tcp.example"});
  CHECK(asked(cluster()) == strings{"http_get https://k8s/api/v1/namespaces/prod/endpoints"});
  CHECK(asked(kubernetes_dns{.basename = "app", .ns = "prod", .service = "web"}) ==
        strings{"resolve a web.prod.svc.cluster.local", "resolve aaaa web.prod.svc.cluster.local"});
  CHECK(asked(multicast{}).empty());
  CHECK(asked(hosts_file{"/h"}) == strings{"read_file /h"});
  CHECK(asked(node_file{"/n"}) == strings{"read_file /n"});
  CHECK(asked(custom{}) == strings{"list_by_app"});
  CHECK(standing_question_of(node_file{"/n"}) == question{watch{"/n"}});
  CHECK(standing_question_of(
            multicast{.group = "239.1.2.3", .port = 4, .secret = "s", .interface = "lo", .ttl = 2}) ==
        question{join_group{"239.1.2.3", 4, "lo", 2}});
  CHECK_FALSE(standing_question_of(custom{}));
  auto slices = cluster();
  CHECK_FALSE(standing_question_of(slices));
  slices.slices = true;
  CHECK(describe(*standing_question_of(slices)) ==
        "watch https://k8s/apis/discovery.k8s.io/v1/namespaces/prod/endpointslices?watch=1");
}

TEST_CASE("discovery: what each kind of answer lists") {
  resolve const a{"all.example", record::a};
  CHECK(said(dns_name{"app", "all.example"}, a, addresses{{"10.0.0.1", "FD00::1"}}).nodes ==
        strings{"app@10.0.0.1", "app@fd00::1"});
  CHECK(said(dns_name{"", "all.example"}, a, addresses{{"10.0.0.1"}}).nodes == strings{"me@10.0.0.1"});
  auto const empty = said(dns_name{"app", "all.example"}, a, addresses{});
  CHECK(empty.nodes.empty());
  CHECK_FALSE(empty.trouble);

  resolve const srv{"_epmd._tcp.example", record::srv};
  CHECK(said(dns_service{"app", srv.name}, srv, targets{{{"a.example.", 1}, {"b.example", 2}, {".", 0}}})
            .nodes == strings{"app@a.example", "app@b.example"});
  auto const odd = said(dns_service{"app", srv.name}, srv, targets{{{"a b", 1}, {"b.example", 2}}});
  CHECK(odd.nodes == strings{"app@b.example"});
  CHECK(odd.trouble->why == cause::bad_answer);

  CHECK(said(epmd_hosts{{"h2"}}, epmd_names{"h2"}, names{{"x", "y"}}).nodes == strings{"x@h2", "y@h2"});
  CHECK(said(epmd_hosts{{"h2"}}, epmd_names{"h2"}, failed{cause::no_epmd, "refused"}).trouble ==
        failed{cause::no_epmd, "refused"});

  auto const hosts = said(hosts_file{"/h"}, read_file{"/h"}, text{"'h1'. 'h2'."});
  CHECK(hosts.nodes.empty());
  CHECK(hosts.more == std::vector<question>{epmd_names{"h1"}, epmd_names{"h2"}});
  CHECK(said(hosts_file{"/h"}, epmd_names{"h1"}, names{{"x"}}).nodes == strings{"x@h1"});
  CHECK(said(node_file{"/n"}, read_file{"/n"}, text{"a@h\nb@h"}).nodes == strings{"a@h", "b@h"});
  auto const custom_answer = said(custom{}, list_by_app{}, listed{{"a@h", "no", "b@h"}});
  CHECK(custom_answer.nodes == strings{"a@h", "b@h"});
  CHECK(custom_answer.trouble->text == "`no` is not a valid node name (name@host)");
}

TEST_CASE(
    "discovery: an answer of another kind, and one that is too large, are failures and no empty lists") {
  resolve const a{"x", record::a};
  CHECK(said(dns_name{"app", "x"}, a, names{{"a"}}).trouble->why == cause::bad_answer);
  CHECK(said(custom{}, list_by_app{}, addresses{}).trouble->why == cause::bad_answer);
  limits small;
  small.file_bytes_max = 4;
  small.document_bytes_max = 4;
  CHECK_FALSE(said(node_file{"/n"}, read_file{"/n"}, text{"a@hh"}, small).trouble);
  CHECK(said(node_file{"/n"}, read_file{"/n"}, text{"a@hhh"}, small).trouble->why == cause::too_large);
  CHECK(said(hosts_file{"/n"}, read_file{"/n"}, text{"'aa'."}, small).trouble->why == cause::too_large);
  CHECK(said(cluster(), http_get{}, document{200, "12345"}, small).trouble->why == cause::too_large);
}

TEST_CASE("discovery: a name without records of one kind exists; without any it does not") {
  failed const no{cause::no_such_name, "x"};
  failed const servfail{cause::server_failure, "y"};
  dns_name const s{"app", "x"};
  CHECK_FALSE(trouble_of(s, "me@own.host", {}));
  CHECK_FALSE(trouble_of(s, "me@own.host", {no}));
  CHECK(trouble_of(s, "me@own.host", {no, no}) == no);
  CHECK(trouble_of(s, "me@10.0.0.1", {no}) == no);
  CHECK(trouble_of(s, "me@own.host", {servfail}) == servfail);
  CHECK(trouble_of(s, "me@own.host", {no, servfail})->text == "x (and 1 more)");
  CHECK(trouble_of(dns_service{"app", "x"}, "me@own.host", {no}) == no);
  CHECK(trouble_of(epmd_hosts{{"a", "b", "c"}}, "me@own.host", {servfail, servfail}) == servfail);
}

TEST_CASE("patterns of names, as of files") {
  CHECK(remora::discovery::matches("app@10.0.0.*", "app@10.0.0.7"));
  CHECK_FALSE(remora::discovery::matches("app@10.0.0.*", "app@10.0.1.7"));
  CHECK_FALSE(remora::discovery::matches("app@10.0.0.*", "evil@10.0.0.7"));
  CHECK(remora::discovery::matches("*@host", "a@host"));
  CHECK_FALSE(remora::discovery::matches("*@host", "a@host2"));
  CHECK(remora::discovery::matches("a?c@h", "abc@h"));
  CHECK_FALSE(remora::discovery::matches("a?c@h", "ac@h"));
  CHECK(remora::discovery::matches("*a*b*", "xxaxxbxx"));
  CHECK_FALSE(remora::discovery::matches("*a*b", "xxbxxa"));
  CHECK(remora::discovery::matches("*", ""));
  CHECK_FALSE(remora::discovery::matches("", "a"));
  CHECK(remora::discovery::matches("a**", "a"));
  // What stars cost is bounded by both lengths.
  std::string const many(255, '*');
  CHECK(remora::discovery::matches(many, std::string(255, 'a')));
  std::string stars;
  for (int i = 0; i < 100; ++i) stars += "*a";
  CHECK_FALSE(remora::discovery::matches(stars + "b", std::string(1'000, 'a')));
}

} // namespace discovery_names_test
