// The door that an application's shim talks to: the gen_server `remora`. A request is an atom or a tuple
// whose first element is one; each service adds the requests that it answers, and anything else is answered
// {error, {unknown_request, Request}}, so that a newer shim learns it instead of waiting.
//
//   {write, Request}     {Version, Answer}     Version is the mirror's when the answer was made: a reader that has seen
//                                              that version of a stream sees what the request did
//   {batch, [Request]}   {Version, [Answer]}   begun in their order, without waiting for each other, so that
//                                              registrations share lock rounds; answered in their order.
//                                              {error, system_limit} beyond requests_max
//   {calls, [{Id, Request}]}     [{Id, Answer}], as often as some are ready: what is not yet answered delays nobody.
//                        The first list comes as soon as the message is taken, even if there is nothing in it. A
//                        Request may be a {write, Request}. For one process that asks for many others: the
//                        owner's
//   mirror               {ok, Ref}             the calling process gets the stream of door/mirror.hpp
//                        | {error, system_limit}     until it ends, its node is lost, or
//   {demirror, Ref}      ok | {error, unknown_stream}
//   {owner, Token, Request}      as Request is answered to the owner; Token is that of this node's run, which
//                        it gives to programs of its own user on this machine (io/owner_socket.hpp)
//
// What configures, starts, stops, logs, relays, or acts for a process is done for the owner only: this node
// itself, the application's VM (core_options::app_nodes), and whoever has the token. The asking node is the one at
// the other end of the connection, never a pid in the message. Everybody else may ask what there is, and is
// answered {error, not_allowed} otherwise.
//
// A cast is a call whose answer nobody wants.
//
// The requests that renew a lease are answered by a second process, the deputy, because the first may wait for a slow peer.
//
// Of write, batch and calls none may be within another, but a write in calls: {error, badarg} stands there.
// What a stream is told precedes, from the same process, the answer of everything whose version it reaches.
#pragma once

#include "door/mirror.hpp"
#include "door/ticket.hpp"
#include "node/core.hpp"
#include "node/server.hpp"

#include <functional>
#include <memory>
#include <string_view>

namespace remora::door {

struct door_limits {
  // Of one batch. global::limits::requests_max takes four full batches of registrations.
  std::size_t requests_max = 65'536;
  mirror_limits mirror;
};

using answer = node::server::answer; // none: it comes later, to the ticket

class router {
public:
  // What it returns is the answer; nullopt promises to.reply(..) for later. The request is valid until the
  // handler returns: me.keep(..) or an etf::term of what is to stay.
  using handler = std::function<answer(node::self me, ticket const& to, etf::view request)>;

  explicit router(node::core& node, door_limits limits = {}); // spawns it
  // A request of contract.hpp, once each.
  void on(std::string_view tag, std::size_t arity, handler handle);
  void set_owner_token(std::string token); // without one nobody has it

  // What happens to names, groups and nodes is told here.
  door::mirror& mirror() const;
  // Says what there is, to a stream that begins; all of them are asked.
  void on_snapshot(std::function<void(mirror_changes& now)> tell_all);

  std::size_t tracked_callers() const; // see tickets::tracked()

private:
  class behaviour;
  std::shared_ptr<behaviour> behaviour_;
};

} // namespace remora::door
