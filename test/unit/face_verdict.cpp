// The health verdict, and how status and doctor show it.
#include "face/verdict.hpp"
#include "io/event.hpp"

#include "door/install.hpp"
#include "face/chronicle.hpp"
#include "face/comparison.hpp"
#include "face/diagnosis.hpp"
#include "face/readiness.hpp"
#include "face/report.hpp"
#include "face/screen.hpp"
#include "support/frames.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <algorithm>
#include <sstream>

namespace face_verdict_test {

using namespace remora;
using namespace remora::test;
using namespace std::chrono_literals;

namespace {

struct examined {
  explicit examined(node::core_options options = {})
      : node(w.add("a@h", std::move(options))),
        hosts(door::install(node, {.version = "1.2.3"}, {.pg_scopes = {}, .registry = global::options{}})),
        subject{.node = node,
                .hosts = static_cast<hosts::all const&>(hosts),
                .program = {.version = "1.2.3"},
                .system = {.usage = [] { return face::process_usage{}; },
                           .unix_ms = [] { return std::int64_t{1'700'000'000'000}; },
                           .round_trip = [](node::connection_id) { return std::optional<base::duration>(); },
                           .port = [] { return std::uint16_t{4'000}; }}} {
    w.run();
  }
  door::installed add(std::string const& name) {
    auto out =
        door::install(w.add(name), {.version = "1.2.3"}, {.pg_scopes = {}, .registry = global::options{}});
    w.run();
    return out;
  }
  // A node says this by itself when it has process groups, as every program does.
  void connect_native(std::string const& name) {
    node.connect(etf::atom(name));
    w.pass(5s);
    w.spawn(w.at(name), [](node::self me) -> node::task<> {
      me.send(node::destination(node::fan_out_name, "a@h"), t("here"), false);
      co_return;
    });
    w.pass(1s);
  }
  lines problems() const {
    lines out;
    for (auto const& p : face::find_problems(subject))
      out.push_back(fmt::format("{}: {}", face::problem_kinds.at(static_cast<std::size_t>(p.kind)), p.text));
    return out;
  }
  bool is_ready() const { return face::why_not_ready(subject).empty(); }
  etf::term views() const { return etf::make(std::vector{face::own_view(subject)}); }
  bool doctor_objects() const {
    return std::ranges::any_of(face::examine(face::report(subject), views()),
                               [](auto const& f) { return f.is == face::health::ill; });
  }

  world w;
  node::core& node;
  door::installed hosts;
  face::subject subject;
};

// The API server keeps whatever is written.
struct with_lease : examined {
  explicit with_lease(std::string const& holder)
      : stored(R"({"metadata": {"resourceVersion": "1", "annotations": {"remora/term": "7"}},
                   "spec": {"leaseDurationSeconds": 15, "holderIdentity": ")" +
               holder + R"("}})") {
    compete(hosts.election);
  }
  void compete(hosts::election& election) {
    hosts::election_outside outside;
    outside.entropy = [] { return std::uint64_t{1}; };
    outside.unix_ms = [this] { return subject.system.unix_ms() + w.now().time_since_epoch() / 1ms; };
    outside.fill_in_service_account = [](discovery::kubernetes&) {};
    outside.call_api = [this](hosts::api_request const& request, auto done) {
      if (!request.body.empty()) stored = request.body;
      pending.push_back(std::move(done));
    };
    election.set_outside(std::move(outside));
    REQUIRE_FALSE(election.start({.core = {.kubernetes_lease = "shop/app"}, .kubernetes_server = "https://k"})
                      .has_value());
  }
  void pass(base::duration time) {
    for (; time > 0s; time -= 50ms) {
      for (auto const& done : std::exchange(pending, {})) done(discovery::document{200, stored});
      w.pass(50ms);
    }
  }
  bool releases_for_failing_start() {
    hosts.application.report_singleton("billing", "its start function keeps failing");
    pass(1s);
    return stored.find("remora/released") != std::string::npos;
  }

  std::string stored;
  std::vector<std::function<void(hosts::api_answer)>> pending;
};

// The VM of a@h uses entities, and b@h holds the Lease. They are not connected yet.
struct behind_holder : with_lease {
  explicit behind_holder(node::core_options options = {})
      : with_lease(""), holder(door::install(w.add("b@h", std::move(options)), {.version = "1.2.3"},
                                             {.pg_scopes = {}, .registry = global::options{}})) {
    hosts.election.stop();
    compete(holder.election);
    pass(20s);
    compete(hosts.election);
  }
  void list_holder() {
    hosts::discovery_settings settings;
    settings.core.sources = {discovery::node_list{.nodes = {"b@h"}}};
    REQUIRE_FALSE(hosts.discoverer.begin(settings).has_value());
  }
  void follow() {
    node.connect(etf::atom("b@h"));
    use_entities(10s);
    REQUIRE(hosts.election.status().leader == "b@h");
  }
  void partition(bool on) {
    w.stall("a@h", "b@h", on);
    w.stall("b@h", "a@h", on);
  }
  // Returns whether the node was ready all the time.
  bool use_entities(base::duration time) {
    bool was_ready = true;
    for (; time > 0s; time -= 250ms) {
      hosts.shards.report({.kind = "rooms", .count = 2, .vm = "vm@h", .hosts = true}, vm, [](auto const&) {});
      pass(250ms);
      was_ready = was_ready && is_ready();
    }
    return was_ready;
  }
  bool doctor_says(std::string_view words) const {
    return std::ranges::any_of(face::examine(face::report(subject), views()), [&](auto const& f) {
      return (f.text + f.todo).find(words) != std::string::npos;
    });
  }

  door::installed holder;
  etf::pid vm = w.probe(node);
};

std::size_t widest_line(std::string const& text) {
  std::istringstream in(text);
  std::size_t widest = 0;
  for (std::string line; std::getline(in, line);) widest = std::max(widest, line.size());
  return widest;
}

constexpr face::terminal in_a_pipe{.width = 80, .wraps = true};

} // namespace

TEST_CASE("verdict: without a leader a node stays ready, and every tool says what is wrong") {
  examined s;
  CHECK(s.problems().empty());
  CHECK_FALSE(s.doctor_objects());
  REQUIRE_FALSE(s.hosts.election.start({}).has_value());
  s.hosts.election.campaign("billing", s.w.probe(s.node));
  s.w.pass(1s);
  CHECK(s.problems() ==
        lines{"leader: there is no leader", "election_name: no process holds the election name billing"});
  CHECK(s.is_ready());
  CHECK(s.doctor_objects());
  CHECK(face::show_report(face::report(s.subject))
            .finish(in_a_pipe)
            .starts_with("a@h  ready, but not healthy\n\nProblems\n  there is no leader\n"));
  auto const all = face::show_views(s.views()).finish(in_a_pipe);
  CHECK(all.starts_with("Problems\n"));
  CHECK(all.find("They agree") == std::string::npos);
}

TEST_CASE("verdict: doctor names the host of the only voter, which is no fault") {
  with_lease s("");
  auto const warns = [&] {
    return std::ranges::any_of(face::examine(face::report(s.subject), s.views()), [](auto const& f) {
      return f.text.starts_with("the loss of the host h would leave the cluster without a leader");
    });
  };
  s.pass(20s);
  CHECK_FALSE(warns());
  REQUIRE_FALSE(s.hosts.election.start({.core = {.cluster_size = 1}}).has_value());
  s.pass(5s);
  CHECK(warns());
  CHECK_FALSE(s.doctor_objects());
}

TEST_CASE("verdict: a node that has served stays ready while another one joins") {
  examined s;
  s.w.pass(2s);
  s.add("b@h");
  s.node.connect(etf::atom("b@h"));
  s.w.pass(1s);
  CHECK(*s.hosts.has_joined);
  CHECK(s.is_ready());
}

TEST_CASE("verdict: a standby is healthy only behind a Lease that a remora node holds") {
  with_lease standby("b@h_00000000000000ab");
  standby.pass(10s);
  CHECK(standby.problems().empty());

  with_lease blocked("operator-0_5f0c6c1e-8a57-4c1b-9d55-0242ac120002");
  blocked.pass(10s);
  REQUIRE(blocked.problems().size() == 1);
  CHECK(blocked.problems().front().find("which is not a remora node") != std::string::npos);
  CHECK(blocked.doctor_objects());
  CHECK(blocked.is_ready());
}

TEST_CASE("verdict: a node that has lost a holder that renews is unready if it uses entities") {
  behind_holder s;
  s.follow();
  s.partition(true);
  s.use_entities(8s);
  CHECK_FALSE(s.is_ready());
  CHECK(s.doctor_says("held by b@h_"));
  CHECK(s.doctor_says("which still renews it"));
  CHECK_FALSE(s.doctor_says("remora doctor"));
  SUBCASE("the partition heals") {
    s.partition(false);
    s.use_entities(3s);
  }
  SUBCASE("its VM stops using them") {
    s.hosts.shards.app_ended();
    s.pass(20s);
  }
  CHECK(s.is_ready());
}

TEST_CASE("verdict: a node is also unready if it has lost the holder before it could follow it") {
  behind_holder s;
  s.hosts.election.stop();
  s.list_holder();
  s.pass(5s);
  s.partition(true);
  s.compete(s.hosts.election);
  s.use_entities(8s);
  CHECK_FALSE(s.is_ready());
}

TEST_CASE("verdict: a node stays ready while the lease of a dead holder expires") {
  for (auto const phase : {0ms, 500ms, 1000ms, 1500ms}) { // It may read the last renewal after the death.
    behind_holder s;
    s.follow();
    s.use_entities(phase);
    s.w.freeze("b@h", true);
    s.w.cut("a@h", "b@h");
    CHECK(s.use_entities(8s));
    CHECK(s.doctor_says("held by b@h_"));
    CHECK(s.doctor_says("no renewal for 15 s"));
    CHECK(s.use_entities(15s));
    CHECK(s.hosts.election.status().leader == "a@h");
  }
}

TEST_CASE("verdict: a node with a new cookie is ready behind the old holder, so that the deploy goes on") {
  node::core_options old;
  old.cookie = "old";
  behind_holder s(old);
  s.list_holder();
  s.pass(5s);
  CHECK(s.use_entities(30s));
  CHECK(s.doctor_says("which still renews it"));
}

TEST_CASE("verdict: the holder of a lease is ready, however many nodes are lost") {
  with_lease s("b@h_00000000000000ab");
  hosts::discovery_settings settings;
  settings.core.sources = {discovery::node_list{.nodes = {"b@h", "c@h", "d@h"}}};
  REQUIRE_FALSE(s.hosts.discoverer.begin(settings).has_value());
  s.pass(10s);
  REQUIRE_FALSE(s.is_ready());
  CHECK(s.problems().front().find("smaller side") != std::string::npos);
  s.pass(30s);
  REQUIRE(s.hosts.election.status().leader == "a@h");
  CHECK(s.is_ready());
}

TEST_CASE("verdict: a failing singleton frees the Lease, less often each time, unless another name is held") {
  with_lease s("");
  auto const holder = s.w.probe(s.node);
  s.hosts.election.campaign("other", holder);
  s.pass(40s);
  CHECK_FALSE(s.releases_for_failing_start());
  s.hosts.election.withdraw("other", holder);
  s.pass(1s);
  CHECK(s.releases_for_failing_start());
  s.pass(30s);
  CHECK_FALSE(s.releases_for_failing_start());
  s.pass(40s);
  CHECK(s.releases_for_failing_start());
}

TEST_CASE("verdict: the name of a silent VM stays taken until the last reported lease has ended") {
  with_lease s("");
  auto const holder = s.w.probe(s.node);
  s.hosts.election.campaign("billing", holder);
  s.pass(20s);
  REQUIRE(s.hosts.election.holds("billing", holder).has_value());
  s.pass(1500ms);
  s.hosts.election.app_silent("a@h");
  CHECK_FALSE(s.hosts.election.holds("billing", holder).has_value());
  CHECK(s.hosts.election.awaits_leases());
  s.pass(500ms);
  CHECK_FALSE(s.hosts.election.awaits_leases());
}

TEST_CASE("verdict: a scope waits for no node that has no scopes") {
  examined s;
  s.add("b@h");
  s.connect_native("b@h");
  s.hosts.scopes.start("devices", {});
  s.w.pass(5s);
  CHECK(s.problems().empty());
}

TEST_CASE("verdict: a scope whose peer does not answer is out of sync") {
  examined s;
  auto other = s.add("b@h");
  other.scopes.start("devices", {});
  s.connect_native("b@h");
  s.w.freeze("b@h", true);
  s.hosts.scopes.start("devices", {});
  s.w.pass(1s);
  CHECK(s.problems().empty());
  s.w.pass(3s);
  CHECK(s.problems() == lines{"scope: the scope devices is not in sync with b@h"});
  CHECK(s.is_ready());
  s.w.freeze("b@h", false);
  s.w.pass(1s);
  CHECK(s.problems().empty());
}

TEST_CASE(
    "verdict: a link that the VM has and its companion cannot make is a problem until it is redialled") {
  node::core_options options;
  options.app_nodes = {"vm@h"};
  examined s(options);
  auto const vm = s.add("vm@h");
  auto const other = s.add("b@h");
  for (auto const* const name : {"vm@h", "b@h"}) s.node.connect(etf::atom(name));
  s.w.pass(10s);
  s.w.unreachable("b@h");
  s.hosts.names->part(etf::atom("b@h"));
  s.w.pass(10s);
  CHECK(s.problems() == lines{"link: a@h is not connected to b@h"});
  CHECK(s.is_ready());
  s.w.unreachable("b@h", false);
  s.w.pass(20s);
  CHECK(s.node.connected("b@h"));
  CHECK(s.problems().empty());
}

TEST_CASE("verdict: ten thousand absent nodes are one problem, and status fits 80 columns") {
  examined s;
  discovery::node_list absent;
  for (int i = 0; i < 10'000; ++i)
    absent.nodes.push_back(fmt::format("orders_{:05}@orders.production.svc.cluster.local", i));
  hosts::discovery_settings settings;
  settings.core.sources = {absent};
  settings.core.backoff_min = settings.core.backoff_max = 1h;
  REQUIRE_FALSE(s.hosts.discoverer.begin(settings).has_value());
  s.w.pass(1s);
  auto const found = face::find_problems(s.subject);
  REQUIRE(std::ranges::count(found, face::problem_kind::discovery, &face::problem::kind) == 1);
  auto const listed = std::ranges::find(found, face::problem_kind::discovery, &face::problem::kind);
  CHECK(listed->text.find("and 9997 more are listed and not connected") != std::string::npos);
  auto const text = face::show_report(face::report(s.subject)).finish(in_a_pipe);
  CHECK(widest_line(text) <= 80);
  CHECK(std::ranges::count(text, '\n') < 70);
}

TEST_CASE("verdict: an expired certificate is a problem only if it is verified") {
  examined s;
  for (bool const is_verified : {true, false}) {
    s.subject.program.own_certificate = [=] {
      return otp::about::certificate{.until = "2021", .has_expired = true, .is_verified = is_verified};
    };
    CHECK(s.problems().empty() == !is_verified);
    CHECK(s.doctor_objects() == is_verified);
  }
}

TEST_CASE("verdict: doctor's findings follow the node's settings") {
  auto const objections = [](std::string const& settings) {
    auto const report =
        t("#{node=>'a@h',membership=>#{probes=>9,probes_failed=>9,datagrams_refused=>1},settings=>" +
          settings + "}");
    auto const views = t("[#{node=>'a@h',answered=>true,sees=>[],settings=>" + settings +
                         "},"
                         "#{node=>'b@h',answered=>true,sees=>[<<\"a@h\">>]}]");
    std::string out;
    for (auto const& f : face::examine(report, views))
      if (f.is == face::health::ill) out += f.todo + "\n";
    return out;
  };
  auto const has = [&](std::string const& settings, std::string_view words) {
    return objections(settings).find(words) != std::string::npos;
  };
  for (auto const* const words : {"cookie", "UDP", "discovery connects"}) CHECK(has("#{}", words));
  CHECK_FALSE(has("#{tls=>true}", "cookie"));
  CHECK_FALSE(has("#{only_dials=>true}", "UDP"));
  CHECK(has("#{only_dials=>true}", "do not listen"));
  CHECK_FALSE(has("#{connect_all=>false}", "discovery connects"));
}

TEST_CASE("verdict: different releases are listed, and are no fault") {
  auto const views =
      t("[#{node=>'a@h',answered=>true,kind=>remora,version=><<\"0.9.0\">>,sees=>[<<\"b@h\">>]},"
        "#{node=>'b@h',answered=>true,kind=>remora,version=><<\"0.8.0\">>,sees=>[<<\"a@h\">>]}]");
  auto const report = t("#{node=>'a@h',version=><<\"0.9.0\">>,not_ready=>[],problems=>[]}");
  auto const findings = face::examine(report, views);
  CHECK(std::ranges::none_of(findings, [](auto const& f) { return f.is == face::health::ill; }));
  CHECK(face::show_views(views).finish({}).starts_with("Releases\n"));
}

TEST_CASE("verdict: a release before the last one is a fault beside this one, and the step is named") {
  auto const views =
      t("[#{node=>'a@h',answered=>true,kind=>remora,version=><<\"0.10.0\">>,sees=>[<<\"b@h\">>]},"
        "#{node=>'b@h',answered=>true,kind=>remora,version=><<\"0.7.0\">>,sees=>[<<\"a@h\">>]}]");
  auto const differences = face::compare(views);
  REQUIRE(differences.size() == 1);
  CHECK(differences.front().is_fault);
  CHECK(differences.front().todo.find("upgrade the whole cluster to 0.8.0") != std::string::npos);
}

TEST_CASE("face: a table that is too wide loses no word") {
  face::sheet s;
  s.row({{"  one"}, {"the quick brown fox jumps over the lazy dog"}});
  s.row({{"  three"}, {"short"}});
  s.line("  a line that is longer than the terminal is wide");
  CHECK(s.finish({.width = 30, .wraps = true}) == "  one    the quick brown fox\n"
                                                  "         jumps over the lazy\n"
                                                  "         dog\n"
                                                  "  three  short\n"
                                                  "  a line that is longer than\n"
                                                  "    the terminal is wide\n");
}

TEST_CASE("face: visits of the command line are no events, but a peer that is only named like one is") {
  face::chronicle events;
  events.keep_events();
  for (bool const command : {true, false}) {
    auto const e = io::to_event(
        node::peer_up{command ? "remora-0-1a2b3c4d@h" : "remora-1-1a2b3c4d@h", true, true, command});
    events.add({"info", e.name, e.text, e.fields}, base::time_point(1s), 1'000);
  }
  std::uint64_t seen = 0;
  CHECK(events.after(seen, 1'000).find("remora-1-1a2b3c4d@h") != std::string::npos);
  CHECK(seen == 1);
}

} // namespace face_verdict_test
