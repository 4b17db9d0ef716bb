#include "door/pacing.hpp"

#include "door/answers.hpp"
#include "door/topics.hpp"

#include <utility>

namespace remora::door {

bool has_room(node::self me, etf::atom const& peer) { return me.writable(peer).await_ready(); }

node::task<bool> await_room(node::self me, etf::atom peer, std::optional<base::time_point> deadline) {
  while (!has_room(me, peer)) {
    co_await me.writable(peer, deadline);
    if (deadline && me.node().now() >= *deadline) co_return false;
  }
  co_return true;
}

namespace {

node::task<> work_and_reply(node::self me, ticket to, waiting_work work) {
  auto const result = co_await work(me);
  to.reply(result);
}

node::task<etf::term> send_later(node::self me, etf::atom peer, std::function<etf::term(node::self)> send) {
  co_await await_room(me, peer, std::nullopt);
  co_return send(me);
}

node::task<> reply_later(node::self me, ticket to, etf::atom caller, etf::term result,
                         std::optional<base::time_point> deadline) {
  bool const is_in_time = co_await await_room(me, caller, deadline);
  to.reply(is_in_time ? result : error("timeout"));
}

} // namespace

bool must_wait(node::self door, ticket const& to, etf::atom const& peer) {
  return to.waited_for() && !has_room(door, peer);
}

answer send_aside(node::self door, ticket const& to, waiting_work work) {
  auto body = [to, work = std::move(work), id = door.raw().id](node::self me) {
    me.raw().sends_with = id;
    return work_and_reply(me, to, work);
  };
  return spawn_for(door, to, std::move(body)) ? std::nullopt : answer(error("system_limit"));
}

answer send_when_room(node::self door, ticket const& to, etf::atom const& peer,
                      std::function<etf::term(node::self)> send) {
  if (!must_wait(door, to, peer)) return send(door);
  return send_aside(door, to,
                    [peer, send = std::move(send)](node::self me) { return send_later(me, peer, send); });
}

void reply_when_room(node::self me, ticket const& to, etf::term const& result,
                     std::optional<base::time_point> deadline) {
  auto const caller = to.speaker();
  if (!caller || has_room(me, *caller)) return to.reply(result);
  auto work = [to, caller = *caller, result, deadline](node::self waiter) {
    return reply_later(waiter, to, caller, result, deadline);
  };
  if (!spawn_for(me, to, std::move(work), !deadline)) to.reply(result);
}

} // namespace remora::door
