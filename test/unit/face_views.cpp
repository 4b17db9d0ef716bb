// What is made of nodes' words: who sees whom, where they disagree, what is wrong, and how it looks in a terminal; the last
// events, bounded; and tables of many names, a page at a time.
#include "door/install.hpp"
#include "etf/json.hpp"
#include "etf/parse.hpp"
#include "face/chronicle.hpp"
#include "face/comparison.hpp"
#include "face/diagnosis.hpp"
#include "face/listing.hpp"
#include "face/live.hpp"
#include "face/query.hpp"
#include "face/reading.hpp"
#include "face/record.hpp"
#include "face/screen.hpp"
#include "face/views.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <algorithm>

namespace face_views_test {

using namespace remora;
using namespace remora::test;
using namespace std::chrono_literals;

namespace {

etf::term term_of(std::string const& text) { return etf::parse_arguments(text)->front(); }

std::string texts(std::vector<face::difference> const& all) {
  std::string out;
  for (auto const& d : all) out += d.about + ": " + d.text + "\n";
  return out;
}

std::vector<std::pair<std::string, std::string>> const no_fields;

face::subject quiet_subject(node::core& node, door::installed const& all) {
  return {.node = node,
          .hosts = all,
          .program = {.version = "1.2.3"},
          .system = {.usage = [] { return face::process_usage{}; },
                     .unix_ms = [] { return std::int64_t{1'700'000'000'000}; },
                     .round_trip = [](node::connection_id) { return std::optional<base::duration>(); },
                     .port = [] { return std::uint16_t{4'000}; }}};
}

} // namespace

TEST_CASE("face: nodes that agree, and each thing about which they may not") {
  auto const well = term_of("[#{node=>'a@h',answered=>true,kind=>remora,version=><<\"1\">>,sees=>[<<\"b@h\">>"
                            "],time_unix_ms=>1000000,"
                            "settings=>#{net_ticktime=>60}},"
                            "#{node=>'b@h',answered=>true,kind=>remora,version=><<\"1\">>,sees=>[<<\"a@h\">>]"
                            ",time_unix_ms=>1001000,"
                            "settings=>#{net_ticktime=>60}}]");
  CHECK(texts(face::compare(well)).empty());
  auto const ill =
      term_of("[#{node=>'a@h',answered=>true,kind=>remora,version=><<\"1\">>,sees=>[<<\"b@h\">>,<<\"c@h\">>],"
              "time_unix_ms=>1000000,settings=>#{net_ticktime=>60},leader=><<\"a@h\">>},"
              "#{node=>'b@h',answered=>true,kind=>remora,version=><<\"2\">>,sees=>[<<\"c@h\">>],"
              "time_unix_ms=>1130000,settings=>#{net_ticktime=>30},leader=><<\"b@h\">>},"
              "#{node=>'c@h',answered=>false,sees=>[]}]");
  auto const said = texts(face::compare(ill));
  CHECK(said.find("links: b@h does not see a@h\n") != std::string::npos);
  CHECK(said.find("links: c@h did not answer in time\n") != std::string::npos);
  CHECK(said.find("version: 1 on a@h; 2 on b@h\n") != std::string::npos);
  CHECK(said.find("net_ticktime: ") != std::string::npos);
  CHECK(said.find("leader: ") != std::string::npos);
  CHECK(said.find("clock: the clock of b@h is 2 min ahead\n") != std::string::npos);
  auto const screen = face::show_views(ill).finish({});
  CHECK(screen.find("2  b@h  -  \\  +\n") != std::string::npos);
  CHECK(screen.find("\033") == std::string::npos);
}

TEST_CASE("face: differing values of cluster_size are a warning") {
  auto const views =
      term_of("[#{node=>'a@h',answered=>true,sees=>[<<\"b@h\">>],settings=>#{cluster_size=>3}},"
              "#{node=>'b@h',answered=>true,sees=>[<<\"a@h\">>],settings=>#{cluster_size=>5}}]");
  auto const found = face::compare(views);
  CHECK(texts(found) == "cluster_size: 3 on a@h; 5 on b@h\n");
  CHECK_FALSE(found.at(0).is_fault);
}

TEST_CASE("face: nobody lists a hidden node, and any number of names makes no matrix") {
  CHECK(texts(face::compare(
                  term_of("[#{node=>'a@h',answered=>true,kind=>remora,hidden=>true,sees=>[<<\"b@h\">>]},"
                          "#{node=>'b@h',answered=>true,kind=>remora,sees=>[]}]")))
            .empty());
  std::string many;
  for (int i = 0; i < 3'000; ++i) many += fmt::format(",<<\"n{}@h\">>", i);
  auto const m = face::who_sees_whom(
      term_of("[#{node=>'a@h',answered=>true,kind=>remora,sees=>[" + many.substr(1) + "]}]"));
  CHECK(m.names.size() == 1'000);
}

TEST_CASE("face: what the doctor finds in a report") {
  auto const report =
      term_of("#{not_ready=>[],warnings=>[],"
              "membership=>#{datagrams_refused=>3,probes=>100,probes_failed=>90},tls=>#{days_left=>2},"
              "problems=>[#{kind=>link},#{kind=>limits}]}");
  std::string wrong;
  for (auto const& f : face::examine(report, term_of("[]")))
    if (f.is == face::health::ill) wrong += f.check + ",";
  CHECK(wrong == "links,limits,membership key,datagrams,certificate,");
}

TEST_CASE("face: a terminal's width and height hold, and a peer's text does not move its cursor") {
  face::sheet s;
  s.title("one \033[2J two");
  for (int i = 0; i < 9; ++i)
    s.row({{"naïve naïve"}, {std::to_string(i), face::paint::bad, true}, {std::string(50, 'x')}});
  auto const text = s.finish({.colours = true, .width = 20, .height = 4});
  CHECK(std::count(text.begin(), text.end(), '\n') == 4);
  CHECK(text.find("\033[2J") == std::string::npos);
  CHECK(text.find("\033[31m0\033[m") != std::string::npos);
  CHECK(text.ends_with("7 more lines\n"));
  auto const plain = s.finish({.width = 20});
  CHECK(plain.find("naïve naïve  8  xxxx\n") != std::string::npos);
  CHECK(face::show_time(90'061'000) == "1 d 1 h");
  CHECK(face::show_time(61'000) == "1 min");
  CHECK(face::show_bytes(1'234'567) == "1.2 MB");
}

TEST_CASE("face: the chronicle keeps the last warnings always, and the last events where somebody may look") {
  face::chronicle c;
  auto const add = [&](std::string_view level, std::string const& event, std::string const& text,
                       base::time_point at) {
    c.add({level, event, text, no_fields}, at, 1'000);
  };
  for (std::size_t i = 0; i < face::chronicle::warnings_max + 1; ++i)
    add("warning", "w", std::to_string(i), base::time_point(1s));
  CHECK(c.warnings().size() == face::chronicle::warnings_max);
  CHECK(c.warnings().front().text == "1");
  CHECK(c.last() == 0);

  c.keep_events();
  add("debug", "rpc", "not kept", base::time_point(2s));
  add("info", "x", "line\nbreak \"quote\"", base::time_point(2s));
  std::uint64_t seen = 0;
  CHECK(c.after(seen, 10'000) ==
        R"({"n":1,"t":1000,"level":"info","event":"x","text":"line\nbreak \"quote\""})"
        "\n");
  CHECK(seen == 1);
  CHECK(c.after(seen, 10'000).empty());
  // As many as there may be: the oldest go; as do those of more than an hour.
  for (std::size_t i = 0; i < face::chronicle::events_max + 5; ++i)
    add("info", "x", "y", base::time_point(3s + 10ms * static_cast<int>(i)));
  seen = 0;
  auto const first = c.after(seen, 1);
  CHECK(first.find(fmt::format("\"n\":{},", c.last() - face::chronicle::events_max + 1)) !=
        std::string::npos);
  std::string const long_text(face::chronicle::text_bytes_max * 2, 'z');
  for (std::size_t i = 0; i < 6'000; ++i)
    add("info", "x", long_text, base::time_point(200s + 10ms * static_cast<int>(i)));
  seen = 0;
  CHECK(c.after(seen, std::size_t{100} << 20U).size() <= face::chronicle::bytes_max + 10'000);
  add("info", "x", "late", base::time_point(3h));
  seen = 0;
  auto const left = c.after(seen, 10'000);
  CHECK(std::count(left.begin(), left.end(), '\n') == 1);
}

// Else one node could say that another is ill, or have everybody keep and show what it likes.
TEST_CASE("face: a node tells its own view, and no endless one") {
  world w(1);
  auto& node = w.add("a@h");
  auto const all = door::install(node, {.version = "1.2.3"}, {});
  auto const subject = quiet_subject(node, all);
  std::vector<door::installed> others;
  auto const tells = [&](std::string const& name, std::string const& as, std::size_t version) {
    auto& peer = w.add(name);
    others.push_back(door::install(peer, {.version = "1.2.3"}));
    peer.functions().add("remora", "view", [=] {
      return face::record()
          .add("node", as)
          .add("answered", true)
          .add("version", std::string(version, '1'))
          .take();
    });
    node.connect(etf::atom(name));
  };
  tells("b@h", "b@h", 5);
  tells("c@h", "b@h", 5);
  tells("d@h", "d@h", 2'000'000);
  w.pass(1s);
  std::string said;
  w.spawn(node, [&](node::self me) -> node::task<> {
    auto const views = co_await face::collect_views(me, subject, false);
    for (auto const view : face::items_in(*views))
      said += face::text_of(view, "node") + " " + face::text_of(view, "answered") + "\n";
  });
  w.pass(3s);
  CHECK(said == "a@h true\nb@h true\nc@h false\nd@h false\n");
}

TEST_CASE("face: a page of many names, those with a text in them, in their order") {
  world w(1);
  auto& node = w.add("a@h");
  auto const all =
      door::install(node, {.version = "1.2.3"}, {.pg_scopes = {"pg"}, .registry = global::options{}});
  w.run();
  std::vector<etf::pid> processes;
  std::size_t yes = 0;
  for (int i = 0; i < 120; ++i) {
    processes.push_back(node.spawn([](node::self me) -> node::task<> { (void)co_await me.receive(); }));
    all.names->ask(global::request::what::register_name, term_of(fmt::format("<<\"name {:03}\">>", i)),
                   processes.back(), {}, [&yes](global::outcome const&) { ++yes; });
  }
  w.pass(1s);
  REQUIRE(yes == 120);
  auto const subject = quiet_subject(node, all);
  auto const page = [&](std::string_view wanted, std::size_t from) {
    auto const said = face::list_rows(subject, "names", wanted, from);
    auto const rows = face::items_of(said, "rows");
    return fmt::format("{} {} {}", face::number_of(said, "found"), rows.size(),
                       rows.empty() ? "-" : face::text_in(face::items_in(rows.front()).front()));
  };
  CHECK(page("", 0) == "120 50 <<\"name 000\">>");
  CHECK(page("", 100) == "120 20 <<\"name 100\">>");
  CHECK(page("name 11", 0) == "10 10 <<\"name 110\">>");
  all.names->ask(global::request::what::re_register_name, term_of("{device,40123}"), processes.front(), {},
                 {});
  w.pass(1s);
  for (auto const* const wanted : {"40123", "012", "{device,40123}", "device"})
    CHECK(page(wanted, 0).starts_with(wanted == std::string_view("012") ? "2 2 " : "1 1 {device,40123}"));
  for (auto const* const typed : {"{device, 40123}", "{:device, 40123}", "Device(40123)", " device "})
    CHECK_MESSAGE(page(typed, 0) == "1 1 {device,40123}", typed);
  CHECK(page("\"name 007\"", 0) == "1 1 <<\"name 007\">>");
  CHECK(page("w", 0) == "0 0 -"); // It is the tag of an atom in the external format.
  CHECK(page("nothing", 0) == "0 0 -");
  CHECK(page("", 1'000'000) == "121 0 -");
  CHECK(face::query_value("/list?of=names&find=a%20b%2B+c&from=7", "find") == "a b+ c");
  CHECK(face::query_value("/list", "find").empty());

  // And as many viewers as there may be; one that goes makes room.
  face::live live(subject);
  std::vector<std::function<std::string()>> viewers;
  for (std::size_t i = 0; i < face::live::viewers_max; ++i) viewers.push_back(*live.open());
  CHECK_FALSE(live.open());
  CHECK(viewers.front()().find("event: state\ndata: {\"report\":{\"node\":\"a@h\"") != std::string::npos);
  CHECK(viewers.front()().empty()); // nothing new
  viewers.pop_back();
  CHECK(live.open().has_value());
}

TEST_CASE("face: long names with the same beginning are shown differently, within 200 bytes") {
  auto const shown = [](std::size_t size, char last) {
    return face::show_name(*etf::make(std::string(size - 1, 'a') + last));
  };
  CHECK(shown(194, 'b').ends_with("ab\">>"));
  for (std::size_t const size : {195U, 400U, 5'000U}) {
    CHECK(shown(size, 'b').size() == 200);
    CHECK(shown(size, 'b') != shown(size, 'c'));
  }
}

TEST_CASE("face: a viewer continues after its last event, unless that was of another run") {
  world w(1);
  auto& node = w.add("a@h");
  auto const subject = quiet_subject(node, door::install(node, {.version = "1.2.3"}));
  w.run();
  subject.events->keep_events();
  for (auto const* const text : {"first", "second"})
    subject.events->add({.level = "info", .event = text, .text = text, .fields = {}}, node.now(), 0);
  face::live live(subject);
  auto const after = [&](std::string_view id) { return (*live.open(id))(); };
  CHECK(after("").find("id: 1700000000000-2\n") != std::string::npos);
  CHECK(after("1700000000000-1").find("first") == std::string::npos);
  CHECK(after("1700000000000-1").find("second") != std::string::npos);
  for (auto const* const id : {"1600000000000-1", "1"}) CHECK(after(id).find("first") != std::string::npos);
}

} // namespace face_views_test
