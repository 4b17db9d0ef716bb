// What a node shows of itself over HTTP: how metrics are named and written, who has a label, who may look, and when a node
// is ready.
#include "door/install.hpp"
#include "face/desk.hpp"
#include "face/readiness.hpp"
#include "face/reading.hpp"
#include "face/report.hpp"
#include "support/world.hpp"
#include "unit/checkout.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <algorithm>
#include <fstream>
#include <iterator>
#include <regex>
#include <set>
#include <sstream>

namespace face_metrics_test {

using namespace remora;
using namespace remora::test;
using namespace std::chrono_literals;
using face::exposition;

namespace {

std::string written(exposition::form f, face::family const& what, double value,
                    std::vector<face::label> const& labels) {
  exposition out(f);
  out.begin(what);
  out.add(value, labels);
  return out.finish();
}

node::peer_figures peer(std::string name, std::uint64_t bytes, base::time_point since = {}) {
  node::peer_figures out{.name = std::move(name), .where = node::peer_figures::state::up, .since = since};
  out.traffic.bytes_in = bytes;
  out.traffic.reads = 1;
  return out;
}

face::subject subject_of(node::core& node, door::installed const& all) {
  return {.node = node,
          .hosts = all,
          .program = {.version = "1.2.3"},
          .system = {.usage = [] { return face::process_usage{.descriptors = 5, .descriptors_max = 10}; },
                     .unix_ms = [] { return std::int64_t{1'700'000'000'000}; },
                     .round_trip = [](node::connection_id) { return std::optional<base::duration>(2ms); },
                     .port = [] { return std::uint16_t{4'000}; }}};
}

// A node with all services, which sees another one.
struct pair_of_nodes {
  pair_of_nodes() {
    w.run();
    a.connect(etf::atom("b@h"));
    w.run();
  }
  world w{1};
  node::core& a = w.add("a@h");
  node::core& b = w.add("b@h");
  door::installed all =
      door::install(a, {.version = "1.2.3"}, {.pg_scopes = {"pg"}, .registry = global::options{}});
  door::installed others =
      door::install(b, {.version = "1.2.3"}, {.pg_scopes = {"pg"}, .registry = global::options{}});
  face::desk desk{subject_of(a, all), face::access("h", "")};

  bool is_own_user = true;
  int user_lookups = 0;

  face::answer get(std::string_view target, std::string_view accept = {}) {
    auto const look_up = [this] {
      ++user_lookups;
      return is_own_user;
    };
    return desk.handle({.method = "GET",
                        .target = target,
                        .host = "127.0.0.1:80",
                        .accept = accept,
                        .is_own_user = look_up});
  }
};

std::string encoded(std::string text) { // Base64
  static constexpr std::string_view digits =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
  std::size_t const padding = (3 - text.size() % 3) % 3;
  text.append(padding, '\0');
  std::string out;
  for (std::size_t i = 0; i < text.size(); i += 3) {
    auto const at = [&](std::size_t n) {
      return static_cast<unsigned>(static_cast<unsigned char>(text[i + n]));
    };
    auto const all = at(0) << 16U | at(1) << 8U | at(2);
    for (unsigned const shift : {18U, 12U, 6U, 0U}) out += digits[all >> shift & 63U];
  }
  return out.replace(out.size() - padding, padding, padding, '=');
}

} // namespace

TEST_CASE("metrics: both forms, and a peer's text stays in its label") {
  face::family const sent{
      .name = "x_sent_bytes", .type = face::metric_type::counter, .unit = "bytes", .help = "Bytes"};
  CHECK(written(exposition::form::text, sent, 3, {{"peer", "a\"b\\c\nd"}}) ==
        "# HELP x_sent_bytes_total Bytes\n# TYPE x_sent_bytes_total counter\n"
        "x_sent_bytes_total{peer=\"a\\\"b\\\\c\\\\nd\"} 3\n");
  CHECK(written(exposition::form::openmetrics, sent, 0.5, {}) ==
        "# HELP x_sent_bytes Bytes\n# TYPE x_sent_bytes counter\n# UNIT x_sent_bytes bytes\n"
        "x_sent_bytes_total 0.5\n# EOF\n");
  base::histogram h;
  h.add(1us);
  h.add(20ms);
  h.add(1min);
  exposition out(exposition::form::text);
  out.begin({.name = "x_seconds", .type = face::metric_type::histogram, .unit = "seconds", .help = "Time"});
  out.add(h);
  auto const text = out.finish();
  CHECK(text.find("x_seconds_bucket{le=\"0.0001\"} 1\n") != std::string::npos);
  CHECK(text.find("x_seconds_bucket{le=\"0.025\"} 2\n") != std::string::npos);
  CHECK(text.find("x_seconds_bucket{le=\"10\"} 2\nx_seconds_bucket{le=\"+Inf\"} 3\n") != std::string::npos);
  CHECK(text.find("x_seconds_count 3\n") != std::string::npos);
}

TEST_CASE("metrics: peers beyond labelled_max are one, and what was counted stays") {
  face::peer_labels labels;
  std::vector<node::peer_figures> all;
  for (std::size_t i = 0; i < face::peer_labels::labelled_max + 2; ++i)
    all.push_back(peer(fmt::format("n{:03}@h", i), 10));
  auto rows = labels.fold(all);
  REQUIRE(rows.size() == face::peer_labels::labelled_max + 1);
  CHECK(rows.back().label == "other");
  CHECK(rows.back().peers == 2);
  CHECK(rows.back().figures.traffic.bytes_in == 20);
  // One of the two goes, one with a label does, and one that comes takes its place.
  all.pop_back();
  all.erase(all.begin());
  all.push_back(peer("z@h", 1));
  rows = labels.fold(all);
  REQUIRE(rows.size() == face::peer_labels::labelled_max + 1);
  CHECK(rows.at(rows.size() - 2).label == "z@h");
  CHECK(rows.back().peers == 1);
  CHECK(rows.back().figures.traffic.bytes_in == 20);
  // It comes again: what it sent before is still counted.
  for (auto& p : all)
    if (p.name == fmt::format("n{:03}@h", face::peer_labels::labelled_max))
      p = peer(p.name, 3, base::time_point(1s));
  rows = labels.fold(all);
  CHECK(rows.back().figures.traffic.bytes_in == 23);
}

TEST_CASE("metrics: each has one name, its unit at the end, and a row in the document") {
  std::set<std::string> names;
  for (auto const& m : face::all_metrics()) {
    CAPTURE(m.name);
    CHECK(names.insert(m.name).second);
    CHECK_FALSE(m.help.empty());
    CHECK(m.help.find('|') == std::string_view::npos);
  }
  std::ifstream file(std::string(checkout) + "/cnode/doc/metrics.md");
  std::stringstream document;
  document << file.rdbuf();
  CHECK_MESSAGE(document.str().find(face::metrics_table()) != std::string::npos,
                "run `make reference`: the table of metrics is not that of the program");
}

TEST_CASE("metrics: a whole page has every metric of what runs, and no line of another form") {
  pair_of_nodes nodes;
  auto const said = nodes.get("/metrics", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5");
  CHECK(said.status == 200);
  CHECK(said.type.starts_with("application/openmetrics-text"));
  CHECK(said.body.ends_with("# EOF\n"));
  std::regex const form(
      "# (HELP|TYPE|UNIT) [a-z_]+ .+|# EOF|[a-z_]+(\\{([a-z_]+=\"[^\"]*\",?)*\\})? [-+.e0-9]+");
  std::istringstream lines(said.body);
  for (std::string line; std::getline(lines, line);) CHECK_MESSAGE(std::regex_match(line, form), line);
  for (auto const* const part :
       {"remora_peer_up{peer=\"b@h\"} 1\n", "remora_peer_rtt_seconds{peer=\"b@h\"} 0.002\n",
        "remora_limit_used_ratio{limit=\"descriptors\"} 0.5\n",
        "remora_build_info{version=\"1.2.3\",node=\"a@h\"} 1\n",
        "erlang_vm_dist_node_state{peer=\"b@h\"} 3\n", "remora_global_names 0\n",
        "remora_groups{scope=\"pg\"} 0\n"})
    CHECK_MESSAGE(said.body.find(part) != std::string::npos, std::string(part));
}

TEST_CASE("metrics: a loss is counted in a series that has started at 0") {
  pair_of_nodes nodes;
  auto const has = [&](std::string_view reason, int count) {
    auto const line = fmt::format("remora_peer_losses_total{{reason=\"{}\"}} {}\n", reason, count);
    return nodes.get("/metrics").body.find(line) != std::string::npos;
  };
  for (auto const* const reason : {"connection_closed", "net_tick_timeout", "disconnect", "other"})
    CHECK_MESSAGE(has(reason, 0), std::string(reason));
  nodes.a.disconnect("b@h", "disconnect");
  CHECK(has("disconnect", 1));
}

TEST_CASE("report: a singleton runs where its latest turn is, and its groups are not counted") {
  pair_of_nodes nodes;
  using etf::am;
  auto const here = nodes.all.groups.process_of("pg")->pid();
  auto const there = nodes.others.groups.process_of("pg")->pid();
  auto const join = [&](etf::pid const& who, auto const& group) {
    (who == here ? nodes.all : nodes.others).groups.join("pg", *etf::make(group), who);
  };
  auto const tag = am("remora_singleton");
  join(here, etf::tup(tag, am("waiting"), std::string("idle")));
  join(here, etf::tup(tag, std::string("billing"), 9));
  join(there, etf::tup(tag, std::string("billing"), 10));
  join(there, etf::tup(tag, std::string("billing")));
  join(here, am("remora_together"));
  join(here, am("workers"));
  nodes.w.run();
  auto const report = face::report(subject_of(nodes.a, nodes.all));
  std::vector<std::string> shown;
  for (auto const one : face::items_of(*report, "singletons"))
    shown.push_back(face::text_of(one, "name") + " " + face::text_of(one, "node"));
  CHECK(shown == std::vector<std::string>{"billing b@h", "idle none"});
  auto const scope = face::items_of(*report, "scopes").at(0);
  CHECK(face::number_of(scope, "groups") == 1);
  CHECK(face::number_of(scope, "joined_here") == 1);
}

TEST_CASE("face: without a token only names of this machine are answered, with one only who has it") {
  using verdict = face::access::verdict;
  face::access const open("box.example", "");
  for (auto const* const host :
       {"127.0.0.1:9100", "localhost", "LOCALHOST:1", "[::1]:9100", "10.0.0.7", "Box.Example:80"})
    CHECK_MESSAGE(open.judge(host, "") == verdict::ok, host);
  for (auto const* const host : {"", "evil.example", "localhost.evil.example:9100", "[::1",
                                 "127.0.0.1.evil.example", "[::1]evil", "127.0.0.1:evil"})
    CHECK_MESSAGE(open.judge(host, "") == verdict::wrong_host, host);
  face::access const closed("box.example", "0123456789abcdef");
  CHECK(closed.judge("anything", "Bearer 0123456789abcdef") == verdict::ok);
  for (auto const* const user : {"", "a", "ab", "abc"}) // each padding
    CHECK(closed.judge("anything", "Basic " + encoded(std::string(user) + ":0123456789abcdef")) ==
          verdict::ok);
  CHECK(closed.judge("anything", "Basic " + encoded("me:0123456789abcdeF")) == verdict::no_token);
  CHECK(closed.judge("anything", "Basic " + encoded("0123456789abcdef")) == verdict::no_token);
  CHECK(closed.judge("anything", "Basic " + encoded("me:" + std::string(2'000, 'x'))) == verdict::no_token);
  for (auto const* const wrong :
       {"", "Bearer", "Bearer 0123456789abcdeF", "Bearer 0123456789abcdef0", "Basic ====", "Basic %"})
    CHECK_MESSAGE(closed.judge("localhost", wrong) == verdict::no_token, wrong);
}

TEST_CASE("face: who has no token learns that the node lives and whether it is ready, and no more") {
  pair_of_nodes nodes;
  nodes.desk.access().set_token("0123456789abcdef");
  CHECK(nodes.get("/healthz").body == "ok\n");
  CHECK(nodes.get("/readyz").body == "not ready\n"); // the two have only just met
  nodes.w.pass(1s);
  CHECK(nodes.get("/readyz").body == "ready\n");
  CHECK(nodes.get("/metrics").status == 401);
  CHECK(nodes.get("/metrics").asks_token);
  CHECK(nodes.desk.handle({.method = "POST", .target = "/metrics"}).status == 405);
  nodes.desk.access().set_token("");
  CHECK(nodes.get("/nothing").status == 404);
  CHECK(nodes.desk.handle({.method = "GET", .target = "/metrics", .host = "evil.example"}).status == 403);
}

TEST_CASE("face: without a token, another user gets only the metrics and the probes' verdicts") {
  pair_of_nodes nodes;
  CHECK(nodes.get("/readyz").body.size() > std::string_view("not ready\n").size());
  nodes.is_own_user = false;
  CHECK(nodes.get("/readyz").body == "not ready\n");
  for (auto const* const path : {"/", "/events", "/list?of=names", "/entities", "/entity?kind=a&key=b"}) {
    auto const refusal = nodes.get(path);
    CHECK_MESSAGE(refusal.status == 403, path);
    CHECK(refusal.body.find("--metrics-token-file") != std::string::npos);
  }
  nodes.w.pass(1s);
  nodes.user_lookups = 0;
  for (auto const* const path : {"/metrics", "/healthz", "/readyz"}) CHECK(nodes.get(path).status == 200);
  nodes.desk.access().set_token("0123456789abcdef");
  CHECK(nodes.desk.handle({.method = "GET", .target = "/", .authorization = "Bearer 0123456789abcdef"})
            .status == 200);
  CHECK(nodes.user_lookups == 0);
}

TEST_CASE("face: a node is ready when discovery has dialled what is listed, and it sees half of that") {
  pair_of_nodes nodes;
  auto const why = [&] { return face::why_not_ready(subject_of(nodes.a, nodes.all)); };
  nodes.w.pass(1s);
  CHECK(why().empty());
  auto const begin = [&](std::vector<std::string> names) {
    hosts::discovery_settings s;
    s.core.sources = {discovery::node_list{std::move(names)}};
    s.core.dial_timeout = 100ms;
    CHECK_FALSE(nodes.all.discoverer.begin(s).has_value());
  };
  begin({"b@h", "c@h"});
  REQUIRE(why().size() == 1);
  CHECK(why().front().find("still connecting") != std::string::npos);
  auto const list = [&](std::vector<std::string> const& names) {
    begin(names);
    nodes.w.pass(1s);
  };
  list({"b@h", "c@h"});
  CHECK(why().empty()); // two of three
  list({"b@h", "c@h", "d@h"});
  CHECK(why().empty()); // two of four
  list({"b@h", "c@h", "d@h", "e@h"});
  REQUIRE(why().size() == 1);
  CHECK(why().front().find("2 of 5") != std::string::npos);
}

} // namespace face_metrics_test
