// What the application's VM says of itself:
//
//   {app, here}                    ok: the calling process stands for its VM from now on, until it ends or another calls
//   {app, {here, [challenges]}}    the same, and it is asked {remora_app, {challenge, Id, Challenge}}
//   {app, {ours | theirs, Id}}     ok: whether the VM has given that challenge in a handshake that is under way
//   {app, {here, [certificates]}}  as `here`, and it is asked {remora_app, {certificates, Id, Role, Node, Address, [Der]}},
//                                  where Role is that of this node: server | client. The list may have both words
//   {app, {verdict, Id, ok | Why}} ok: whether the VM would admit that peer; Why is a text
//   {app, {here, [name_lease]}}    as `here`, and it is sent {remora_app, {name_lease, Ms}} at its first beat, and at the
//                                  next one after each change. Ms is 0 while the election is stopped. It is also sent
//                                  {remora_app, {alone, true | false}} at once after each change (hosts::election::is_alone)
//   {app, {here, [reports_end]}}   as `here`, and the VM will report an orderly stop (door/absences.cpp)
//   {app, beat}                    ok; from that process, each half second (hosts/application.hpp). The answer need not
//                                  be waited for
//   {app, resumed}                 ok; a beat that reports a recent long gap to a new companion
//   {singleton_problem, Name, Text}  ok: why a singleton of the VM runs nowhere. It is forgotten unless it is repeated
#include "door/answers.hpp"
#include "door/option_terms.hpp"
#include "door/topics.hpp"

#include <memory>

namespace remora::door {

namespace {

etf::term whose_is(std::uint64_t id, std::uint32_t challenge) {
  return etf::make(
      etf::tup(etf::am("remora_app"), etf::tup(etf::am("challenge"), id, std::uint64_t{challenge})));
}

etf::term is_admitted(std::uint64_t id, node::applicant const& peer) {
  auto const role = etf::am(peer.incoming ? "server" : "client");
  return etf::make(etf::tup(etf::am("remora_app"), etf::tup(etf::am("certificates"), id, role, peer.node,
                                                            peer.address, peer.chain.certificates)));
}

// Anything but `ok` is a refusal.
std::optional<std::string> refusal_in(etf::view verdict) {
  if (verdict.is_atom("ok")) return std::nullopt;
  return read_text(verdict).value_or("it gave no reason");
}

bool has(etf::list_view all, std::string_view word) {
  while (auto const one = all.next())
    if (one->is_atom(word)) return true;
  return false;
}

// The lease may come from this node's flags or file, which the VM does not read.
struct lease_listener {
  hosts::election election;
  hosts::application application;
  std::optional<etf::pid> pid{};
  std::optional<base::duration> told{};

  void listen(etf::pid const& who) {
    pid = who;
    told.reset();
    if (election.is_alone()) tell_alone(true);
  }
  void tell_alone(bool is_alone) {
    if (pid)
      application.tell(*pid,
                       etf::make(etf::tup(etf::am("remora_app"), etf::tup(etf::am("alone"), is_alone))));
  }
  void tell_change(node::self me, etf::pid const& who) {
    auto const lease = election.started() ? election.name_lease() : base::duration();
    if (pid != who || told == lease) return;
    told = lease;
    auto const ms = lease / std::chrono::milliseconds(1);
    me.send(who, etf::make(etf::tup(etf::am("remora_app"), etf::tup(etf::am("name_lease"), ms))), false);
  }
};

} // namespace

void install_application(router& requests, hosts::application const& a, hosts::scopes const& s,
                         hosts::election const& e, hosts::absences const& absences) {
  requests.on("singleton_problem", 3,
              [a = hosts::application(a)](node::self, ticket const&, etf::view request) mutable -> answer {
                auto name = read_text(*request.element(1));
                auto why = read_text(*request.element(2));
                if (!name || !why) return error("badarg");
                a.report_singleton(std::move(*name), std::move(*why));
                return ok();
              });
  auto const lease = std::make_shared<lease_listener>(lease_listener{e, a});
  hosts::election(e).observe_alone([weak = std::weak_ptr(lease)](bool is_alone) {
    if (auto const listener = weak.lock()) listener->tell_alone(is_alone);
  });
  requests.on(
      "app", 2,
      [a = hosts::application(a), s = hosts::scopes(s), lease,
       absences](node::self me, ticket const& to, etf::view request) mutable -> answer {
        auto const what = *request.element(1);
        auto const who = to.caller();
        if (!who || who->node != *to.speaker()) return error("badarg");
        auto const pair = what.tuple<2>();
        auto const asked_for = pair ? (*pair)[1].list() : std::nullopt;
        auto const question = pair ? (*pair)[1].unsigned_integer() : std::nullopt;
        auto const verdict = what.tuple<3>();
        auto const judged =
            verdict && (*verdict)[0].is_atom("verdict") ? (*verdict)[1].unsigned_integer() : std::nullopt;
        if (what.is_atom("here")) {
          a.here(*who);
        } else if (asked_for && (*pair)[0].is_atom("here")) {
          a.here(*who, has(*asked_for, "challenges") ? whose_is : hosts::application::question(),
                 has(*asked_for, "certificates") ? is_admitted : hosts::application::certificate_question());
          if (has(*asked_for, "name_lease")) lease->listen(*who);
          absences.expect_report(has(*asked_for, "reports_end"));
        } else if (judged) {
          a.verdict_is(*who, *judged, refusal_in((*verdict)[2]));
        } else if (question && ((*pair)[0].is_atom("ours") || (*pair)[0].is_atom("theirs"))) {
          a.challenge_is(*who, *question, (*pair)[0].is_atom("ours"));
        } else if (what.is_atom("beat") || what.is_atom("resumed")) {
          a.beat(*who);
          lease->tell_change(me, *who);
          if (a.vm() == who->node.text()) s.vm_beat(what.is_atom("resumed"));
        } else {
          return error("badarg");
        }
        return ok();
      });
}

} // namespace remora::door
