// What the application's VM says of itself:
//
//   {app, here}                    ok: the calling process stands for its VM from now on, until it ends or another calls
//   {app, {here, [challenges]}}    the same, and it is asked {remora_app, {challenge, Id, Challenge}}
//   {app, {ours | theirs, Id}}     ok: whether the VM has given that challenge in a handshake that is under way
//   {app, beat}                    ok; from that process, each half second (hosts/application.hpp). The answer need not
//                                  be waited for
//   {app, resumed}                 ok; a beat that reports a recent long gap to a new companion
#include "door/answers.hpp"
#include "door/topics.hpp"

namespace remora::door {

namespace {

etf::term whose_is(std::uint64_t id, std::uint32_t challenge) {
  return etf::make(
      etf::tup(etf::am("remora_app"), etf::tup(etf::am("challenge"), id, std::uint64_t{challenge})));
}

bool has(etf::list_view all, std::string_view word) {
  while (auto const one = all.next())
    if (one->is_atom(word)) return true;
  return false;
}

} // namespace

void install_application(router& requests, hosts::application const& a, hosts::scopes const& s) {
  requests.on("app", 2,
              [a = hosts::application(a), s = hosts::scopes(s)](node::self, ticket const& to,
                                                                etf::view request) mutable -> answer {
                auto const what = *request.element(1);
                auto const who = to.caller();
                if (!who || who->node != *to.speaker()) return error("badarg");
                auto const pair = what.tuple<2>();
                auto const asked_for = pair ? (*pair)[1].list() : std::nullopt;
                auto const question = pair ? (*pair)[1].unsigned_integer() : std::nullopt;
                if (what.is_atom("here")) {
                  a.here(*who);
                } else if (asked_for && (*pair)[0].is_atom("here")) {
                  a.here(*who, has(*asked_for, "challenges") ? whose_is : hosts::application::question());
                } else if (question && ((*pair)[0].is_atom("ours") || (*pair)[0].is_atom("theirs"))) {
                  a.challenge_is(*who, *question, (*pair)[0].is_atom("ours"));
                } else if (what.is_atom("beat") || what.is_atom("resumed")) {
                  a.beat(*who);
                  if (a.vm() == who->node.text()) s.vm_beat(what.is_atom("resumed"));
                } else {
                  return error("badarg");
                }
                return ok();
              });
}

} // namespace remora::door
