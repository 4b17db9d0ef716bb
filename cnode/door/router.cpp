// The door: one table of requests, and what stands around a request: write, batch, the stream.
#include "door/router.hpp"
#include "door/answers.hpp"
#include "door/contract.hpp"

#include "base/check.hpp"
#include "dist/digest.hpp"
#include "etf/lists.hpp"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {

struct key {
  std::string_view tag; // empty: there is none
  std::size_t arity;
};

key key_of(etf::view request) {
  auto const arity = request.arity();
  auto const tag = arity && *arity > 0 ? request.element(0)->atom_text() : request.atom_text();
  return {tag.value_or(std::string_view()), arity.value_or(0)};
}

bool is_nesting(key k) {
  return (k.arity == 2 && (k.tag == "write" || k.tag == "batch" || k.tag == "calls")) ||
         (k.arity == 3 && k.tag == "owner");
}

// Whether others than the owner may ask it.
bool is_open(request const& r, etf::view whole) {
  if (r.who == allowed::anyone) return true;
  auto const word = r.open.empty() ? std::string_view() : key_of(*whole.element(1)).tag;
  for (auto rest = r.open; !word.empty() && !rest.empty();) {
    auto const one = rest.substr(0, rest.find(' '));
    if (one == word) return true;
    rest.remove_prefix(std::min(one.size() + 1, rest.size()));
  }
  return false;
}

bool renews_lease(etf::view request) {
  auto const k = key_of(request);
  if (k.arity != 2) return k.tag == "shards";
  if (k.tag == "app") return request.element(1)->is_atom("beat");
  return k.tag == "election" && key_of(*request.element(1)).tag == "holds";
}

bool is_renewal(etf::view message) {
  return message.arity() == 3U && message.element(0)->is_atom("$gen_call") &&
         renews_lease(*message.element(2));
}

} // namespace

class router::behaviour : public node::server {
public:
  explicit behaviour(door_limits const& some)
      : limits(some), mirror([this](etf::pid const& to, etf::term const& m) { tell(to, m); },
                             [this] { flush_soon(); }, some.mirror),
        waiting({.now = [this] { return mirror.version(); }, .tell = [this] { mirror.flush(); }},
                [this] { flush_soon(); }) {}

  door_limits limits;
  std::vector<handler> handlers = std::vector<handler>(contract().size()); // in the contract's order
  handler& handler_of(request const& r) { return handlers[static_cast<std::size_t>(&r - contract().data())]; }
  std::string owner_token;
  std::vector<std::function<void(mirror_changes&)>> snapshots;
  door::mirror mirror;
  tickets waiting;

  void opened(node::self me) {
    waiting.open(me);
    me.raw().watchers.unwatched = [this](node::watch_key const& k) { waiting.unwatched(k); };
  }
  static node::body body_of(std::shared_ptr<behaviour> door);
  void closed() { waiting.close(); }

  answer handle_call(node::self me, node::caller const& from, etf::view request) override {
    if (!me.raw().sends_first && me.raw().deputy == 0 && renews_lease(request)) start_deputy(me);
    return handle_call(me, from, request, me.node().is_owner(from.speaker));
  }

  // A call whose answer nobody wants.
  void handle_cast(node::self me, etf::view request) override {
    begin(me, {}, request, me.node().is_owner(me.speaker()));
  }

  void handle_info(node::self me, etf::view message) override {
    if (message.is_atom(flush_message)) {
      mirror.flush();
      return waiting.send_gathered();
    }
    auto const down = message.tuple<5>();
    if (!down || !(*down)[0].is_atom("DOWN")) return;
    auto const ref = (*down)[1].as_reference();
    if (ref && !waiting.down(*ref)) mirror.end(*ref);
    (void)me;
  }

  etf::term state() const override {
    return make(tup(am("state"), mirror.version(), mirror.streams(), waiting.tracked()));
  }

  answer begin_stream(node::self me, ticket const& to) {
    auto const who = to.caller();
    if (!who || who->node != *to.speaker()) return error("badarg"); // it would be told to somebody else
    // A process of our VM has one: it asks again when the part that had asked before has crashed, and nobody ended that.
    if (me.node().is_owner(who->node))
      for (auto const& former : mirror.streams_to(*who)) {
        mirror.end(former);
        me.demonitor(former);
      }
    if (!has_room_for(me, who->node)) return error("system_limit");
    auto const ref = me.monitor(*who);
    to.reply(make(tup(am("ok"), ref)));
    mirror.begin(
        ref, *who,
        [this](mirror_changes& now) {
          for (auto const& tell_all : snapshots) tell_all(now);
        },
        me.node().is_owner(who->node));
    return std::nullopt;
  }
  answer end_stream(node::self me, ticket const& to, etf::view which) {
    auto const ref = which.as_reference();
    if (!ref || !to.speaker() || !mirror.end(*ref, *to.speaker())) return error("unknown_stream");
    me.demonitor(*ref);
    return make(am("ok"));
  }

private:
  void start_deputy(node::self me) const {
    auto& node = me.node();
    if (node.process_count() >= node.options().limits.processes_max) return;
    auto const deputy = std::make_shared<behaviour>(limits);
    deputy->handlers = handlers;
    auto const pid = node.spawn(body_of(deputy), {}, "remora:deputy/1");
    node.set_vital(pid);
    auto& process = *node.find_process(pid);
    process.sends_first = true;
    me.raw().deputy = process.id;
    me.raw().is_for_deputy = is_renewal;
  }

  // A stream begins with all that there is. Who has yet to read one is told no other, so that asking costs no more than
  // reading does.
  bool has_room_for(node::self me, etf::atom const& asker) const {
    auto const& node = me.node();
    if (node.is_owner(asker)) return mirror.has_room();
    auto const busy = node.busy_peers();
    return mirror.has_room(false) && std::find(busy.begin(), busy.end(), asker.text()) == busy.end();
  }

  static constexpr std::string_view flush_message = "remora_flush"; // to itself

  answer handle_call(node::self me, node::caller const& from, etf::view request, bool owner) {
    auto const k = key_of(request);
    if (!is_nesting(k)) {
      begin(me, waiting.plain(from), request, owner);
      return std::nullopt;
    }
    if (k.tag == "owner") {
      auto const inner = *request.element(2);
      if (!has_token(*request.element(1)) || key_of(inner).tag == "owner") return error("not_allowed");
      return handle_call(me, from, inner, true);
    }
    auto const inner = *request.element(1);
    if (k.tag == "batch") return begin_batch(me, from, inner, owner);
    if (k.tag == "calls") return begin_calls(me, from, inner, owner);
    begin(me, waiting.write(from), inner, owner);
    return std::nullopt;
  }

  // In a time that does not tell how much of it was right.
  bool has_token(etf::view token) const {
    auto const said = token.binary();
    return said && !owner_token.empty() && dist::digests_equal(*said, base::as_bytes(owner_token));
  }

  void begin(node::self me, ticket const& to, etf::view request, bool owner) {
    if (auto const said = handle(me, to, request, owner)) to.reply(*said);
  }

  answer handle(node::self me, ticket const& to, etf::view request, bool owner) {
    auto const k = key_of(request);
    if (is_nesting(k)) return error("badarg"); // within another
    auto const* const what = find_request(k.tag, k.arity);
    if (what == nullptr || !handler_of(*what))
      return make(tup(am("error"), tup(am("unknown_request"), request)));
    if (!owner && !is_open(*what, request)) return error("not_allowed");
    return handler_of(*what)(me, to, request);
  }

  answer begin_batch(node::self me, node::caller const& from, etf::view requests, bool owner) {
    auto list = requests.list();
    if (!list) return error("badarg");
    auto const count = list->left();
    if (count > limits.requests_max) return error("system_limit");
    if (!etf::proper_length(requests)) return error("badarg");
    if (count == 0) {
      mirror.flush();
      return make(tup(mirror.version(), std::vector<int>{}));
    }
    auto places = waiting.batch(from, count);
    for (auto& place : places) {
      auto const request = *list->next();
      if (place.waited_for()) begin(me, std::exchange(place, {}), request, owner); // else there is no room
    }
    return std::nullopt;
  }

  // For the application's VM: unlike those of a batch, all answers together have no limit.
  answer begin_calls(node::self me, node::caller const& from, etf::view calls, bool owner) {
    if (!owner) return error("not_allowed");
    auto const count = etf::proper_length(calls);
    if (!count) return error("badarg");
    if (*count > limits.requests_max) return error("system_limit");
    for (auto list = *calls.list(); auto const one = list.next();)
      if (one->arity() != 2U) return error("badarg");
    waiting.acknowledge(from);
    for (auto list = *calls.list(); auto const one = list.next();) {
      auto const [id, request] = *one->tuple<2>();
      auto const k = key_of(request);
      bool const write = k.arity == 2 && k.tag == "write";
      begin(me, waiting.gathered(from, id, write), write ? *request.element(1) : request, owner);
    }
    return std::nullopt;
  }

  void tell(etf::pid const& to, etf::term const& message) {
    if (auto me = waiting.door()) me->send(to, message, false);
  }
  // Behind what the node is at now.
  void flush_soon() {
    if (auto me = waiting.door()) me->send_last(make(am(flush_message)));
  }
};

namespace {

// While the door's process runs. The coroutine owns it: when it goes, on whatever way, nothing is said any
// more.
template <class Behaviour>
struct opening {
  opening(Behaviour& a_door, node::self me) : door(a_door) { door.opened(me); }
  opening(opening const&) = delete;
  opening& operator=(opening const&) = delete;
  ~opening() { door.closed(); }
  Behaviour& door;
};

} // namespace

node::body router::behaviour::body_of(std::shared_ptr<behaviour> door) {
  return [b = std::move(door)](node::self me) -> node::task<> {
    opening<behaviour> const now(*b, me);
    auto const serve = node::serve(b);
    co_await serve(me);
  };
}

router::router(node::core& node, door_limits limits) : behaviour_(std::make_shared<behaviour>(limits)) {
  auto const pid = node.spawn(behaviour::body_of(behaviour_), "remora", "remora:init/1");
  node.find_process(pid)->answers_calls = true;
  on("mirror", 0,
     [b = behaviour_.get()](node::self me, ticket const& to, etf::view) { return b->begin_stream(me, to); });
  on("demirror", 2, [b = behaviour_.get()](node::self me, ticket const& to, etf::view request) {
    return b->end_stream(me, to, *request.element(1));
  });
}

void router::on(std::string_view tag, std::size_t arity, handler handle) {
  auto const* const what = find_request(tag, arity);
  base::check(what != nullptr, "door: a request is in the contract");
  auto& place = behaviour_->handler_of(*what);
  base::check(!place, "door: one handler for each request");
  place = std::move(handle);
}

void router::set_owner_token(std::string token) { behaviour_->owner_token = std::move(token); }

mirror& router::mirror() const { return behaviour_->mirror; }

void router::on_snapshot(std::function<void(mirror_changes& now)> tell_all) {
  behaviour_->snapshots.push_back(std::move(tell_all));
}

std::size_t router::tracked_callers() const { return behaviour_->waiting.tracked(); }

} // namespace remora::door
