#include "node/server.hpp"

#include "node/core.hpp"

namespace remora::node {

using etf::am;
using etf::lst;
using etf::make;
using etf::tup;

namespace {

// sys:get_state/1: OTP 27 wants {ok, State}; OTP 25 shows whatever comes, and its own servers answer the bare State. Their
// requests differ only in the length of the alias in the tag [alias|Ref]: 3 words from 25, 5 from 27.
etf::term state_for(caller const& from, etf::term const& state) {
  auto list = (*from.from->tuple<2>())[1].list();
  if (list && list->next() && list->left() == 0)
    if (auto const alias = list->tail().as_reference(); alias && alias->count <= 3) return state;
  return make(tup(am("ok"), state));
}

// {status, Pid, {module, Mod}, [PDict, SysState, Parent, Debug, Misc]}, Misc as gen_server shows it.
etf::term status_of(self const& me, etf::term const& state, bool suspended) {
  auto const& p = me.raw();
  auto const name = p.name.empty() ? etf::atom(p.initial_call) : p.name;
  auto const title = "Status for generic server " + std::string(name.text());
  auto const data = make(tup(am("data"), lst(tup(etf::str("State"), state))));
  auto const header = make(tup(am("header"), etf::str(title)));
  return make(tup(am("status"), me.pid(), tup(am("module"), am("gen_server")),
                  lst(std::vector<int>{}, am(suspended ? "suspended" : "running"), me.pid(),
                      std::vector<int>{}, lst(header, tup(am("data"), std::vector<int>{}), data))));
}

// While it lives, self::keep() knows which message is being handled.
struct handling {
  handling(process& a_process, etf::term const& message) : p(a_process) { p.current = &message; }
  handling(handling const&) = delete;
  handling& operator=(handling const&) = delete;
  ~handling() { p.current = nullptr; }
  process& p;
};

// A message as a gen_server tells them apart.
struct sorted_message {
  enum class kind : std::uint8_t { call, system, cast, info };
  kind what;
  etf::view request;
  etf::view from{};
};

sorted_message sort_message(etf::view message) {
  using kind = sorted_message::kind;
  if (auto const triple = message.tuple<3>()) {
    auto const& [tag, from, request] = *triple;
    if (tag.is_atom("$gen_call") && from.arity() == 2U) return {kind::call, request, from};
    if (tag.is_atom("system") && from.arity() == 2U) return {kind::system, request, from};
  }
  if (auto const pair = message.tuple<2>(); pair && (*pair)[0].is_atom("$gen_cast"))
    return {kind::cast, (*pair)[1]};
  return {kind::info, message};
}

// One server's loop state: whether sys:suspend holds its messages back.
template <class Behaviour>
class loop {
public:
  loop(self me, Behaviour& behaviour) : me_(me), behaviour_(behaviour) {}

  // A plain server's handlers are called directly, so that a message costs it no coroutine.
  task<> run() {
    constexpr bool awaits = std::same_as<Behaviour, async_server>;
    if constexpr (awaits)
      co_await behaviour_.init(me_);
    else
      behaviour_.init(me_);
    while (true) {
      auto const message = co_await me_.receive(wanted());
      handling const now(me_.raw(), message);
      auto const m = sort_message(message);
      if (m.what == sorted_message::kind::system) {
        on_system(caller_of(m), m.request);
      } else if (m.what == sorted_message::kind::call) {
        auto const from = caller_of(m);
        server::answer answer;
        try {
          if constexpr (awaits)
            answer = co_await behaviour_.handle_call(me_, from, m.request);
          else
            answer = behaviour_.handle_call(me_, from, m.request);
        } catch (overloaded const&) {
          answer = make(tup(am("error"), am("overloaded")));
        }
        if (answer) reply(from, *answer);
      } else if (m.what == sorted_message::kind::cast) {
        if constexpr (awaits)
          co_await behaviour_.handle_cast(me_, m.request);
        else
          behaviour_.handle_cast(me_, m.request);
      } else {
        if constexpr (awaits)
          co_await behaviour_.handle_info(me_, m.request);
        else
          behaviour_.handle_info(me_, m.request);
      }
    }
  }

private:
  // While suspended only system messages are looked at.
  self::pattern wanted() const {
    if (!suspended_) return {};
    return [](etf::view m) { return m.arity() == 3U && (*m.tuple<3>())[0].is_atom("system"); };
  }

  caller caller_of(sorted_message const& m) const { return {etf::term(m.from), me_.speaker()}; }

  // The node's own servers build no invalid terms, and must not end because an answer is large.
  void reply(caller const& to, etf::term const& answer) {
    if (!me_.raw().guarded) require_sendable(answer, me_.node().options().limits.connection.out.bytes_max);
    me_.reply(to, answer);
  }

  void on_system(caller const& from, etf::view request) {
    auto const ok = make(am("ok"));
    if (request.is_atom("get_state")) return me_.reply(from, state_for(from, behaviour_.state()));
    if (request.is_atom("get_status")) return me_.reply(from, status_of(me_, behaviour_.state(), suspended_));
    if (me_.raw().guarded && !me_.node().is_owner(from.speaker))
      return me_.reply(from, make(tup(am("error"), am("not_allowed")))); // to hold one is to hold the node
    if (request.is_atom("suspend") || request.is_atom("resume")) {
      suspended_ = request.is_atom("suspend");
      me_.raw().suspended = suspended_;
      return me_.reply(from, ok);
    }
    if (auto const pair = request.tuple<2>()) {
      if ((*pair)[0].is_atom("terminate")) {
        me_.reply(from, ok);
        me_.exit(etf::term((*pair)[1]));
      }
      if ((*pair)[0].is_atom("debug")) return me_.reply(from, ok); // nothing to trace with
      if ((*pair)[0].is_atom("replace_state"))
        return me_.reply(from, make(tup(am("error"), am("not_supported"))));
    }
    me_.reply(from, make(tup(am("error"), tup(am("unknown_system_msg"), request))));
  }

  self me_;
  Behaviour& behaviour_;
  bool suspended_ = false;
};

bool abnormal(etf::view reason) {
  if (reason.is_atom("normal") || reason.is_atom("shutdown")) return false;
  auto const pair = reason.tuple<2>();
  return !pair || !(*pair)[0].is_atom("shutdown");
}

template <class Behaviour>
task<> serve_until_stopped(self me, Behaviour& behaviour) {
  try {
    loop<Behaviour> messages(me, behaviour);
    co_await messages.run();
  } catch (...) {
    auto const reason = current_failure(me.node().options().limits.connection.out.bytes_max).reason;
    behaviour.terminate(me, reason);
    auto const& p = me.raw();
    if (abnormal(reason))
      me.node().tell(process_crashed{.process = p.name.empty() ? p.initial_call : std::string(p.name.text()),
                                     .reason = reason});
    me.end_with(reason);
  }
}

} // namespace

bool answer_system(self me, etf::view message, std::function<etf::term()> const& state) {
  auto const triple = message.tuple<3>();
  if (!triple || !(*triple)[0].is_atom("system") || (*triple)[1].arity() != 2U) return false;
  caller const from{etf::term((*triple)[1]), me.speaker()};
  if ((*triple)[2].is_atom("get_state"))
    me.reply(from, state_for(from, state()));
  else if ((*triple)[2].is_atom("get_status"))
    me.reply(from, status_of(me, state(), false));
  else
    me.reply(from, make(tup(am("error"), am("not_supported"))));
  return true;
}

body serve(std::shared_ptr<server> behaviour) {
  return [behaviour = std::move(behaviour)](self me) { return serve_until_stopped(me, *behaviour); };
}

body serve(std::shared_ptr<async_server> behaviour) {
  return [behaviour = std::move(behaviour)](self me) { return serve_until_stopped(me, *behaviour); };
}

} // namespace remora::node
