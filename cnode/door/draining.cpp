// Before a node goes (hosts/drainer.hpp):
//
//   {drain, Ms}    ok when it has given away what it led and held, and no call is under way through it; after Ms
//                  {error, {left, [Text]}}: sentences, and it goes on draining
//   undrain        ok: it stays after all
//
// In the stream (door/mirror.hpp): {asked_back, Name, Pid}, of a named election that a process holds here, which is to resign;
// and {draining, Boolean}, so that the VM can tell this node's successor.
#include "door/answers.hpp"
#include "door/topics.hpp"

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {
constexpr std::int64_t drain_ms_max = 86'400'000; // a day
} // namespace

void install_draining(router& requests, hosts::drainer const& d, hosts::election e) {
  // A drain that this program begins itself, at SIGTERM, ends with it and is not reported.
  auto const was_asked = std::make_shared<bool>(false);
  auto const report = [was_asked, &to = requests.mirror()](bool is) {
    if (std::exchange(*was_asked, is) != is)
      to.changed(*make(tup(am("draining"), am(is ? "true" : "false"))));
  };
  requests.on_snapshot([was_asked](mirror_changes& now) {
    if (*was_asked) now.changed(*make(tup(am("draining"), am("true"))));
  });
  requests.on(
      "drain", 2,
      [d = hosts::drainer(d), report](node::self, ticket const& to, etf::view request) mutable -> answer {
        auto const ms = request.element(1)->integer();
        if (!ms || *ms < 0 || *ms > drain_ms_max) return error("badarg");
        report(true);
        d.begin(std::chrono::milliseconds(*ms), [to](std::vector<std::string> const& left) {
          to.reply(left.empty() ? ok() : make(tup(am("error"), tup(am("left"), left))));
        });
        return std::nullopt;
      });
  requests.on("undrain", 0,
              [d = hosts::drainer(d), report](node::self, ticket const&, etf::view) mutable -> answer {
                report(false);
                d.stay();
                return ok();
              });
  e.observe_asked_back([&to = requests.mirror()](hosts::election::holding const& h) {
    to.changed(*make(tup(am("asked_back"), h.name, h.pid)));
  });
}

} // namespace remora::door
