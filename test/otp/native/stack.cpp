// Stack traces. The library names only the function that was called, so the interpreter adds the frames of Erlang code.
#include "machine.hpp"

namespace otp {

namespace {

// The running calls of erpc, each with the frames of its latest uncaught exception.
std::map<etf::pid, values> frames_by_call;

// As erpc:trim_stack/4, it ends with the function that was called.
value whole_stack(values frames, values const& called) {
  values arguments;
  elements_of(called[2], arguments);
  auto const last = tup(called[0], called[1], arguments.size(), nil{});
  if (!(frames.back() == last)) frames.push_back(last);
  return list(frames);
}

} // namespace

void note_stack(node::self me, values frames) {
  if (auto const call = frames_by_call.find(me.pid()); call != frames_by_call.end())
    call->second = std::move(frames);
}

void offer_stacks(node::functions& to) {
  auto const execute = *to.find("erpc", "execute_call", 4);
  to.add("erpc", "execute_call", 4, [execute](node::self me, etf::term given) -> node::task<etf::term> {
    auto const& frames = frames_by_call[me.pid()];
    me.raw().on_exit.emplace_back([](node::self own, etf::term const&) { frames_by_call.erase(own.pid()); });
    auto const result = co_await execute(me, given);
    if (frames.empty() || (*me.raw().end_reason)->arity() != 4U) co_return result;
    auto error = *value(*me.raw().end_reason).as_tuple(); // {Ref, error, Reason, Stack}
    error[3] = whole_stack(frames, *error[3].as_pair()->head.as_tuple());
    me.end_with(tuple(error).term());
    co_return result;
  });
}

} // namespace otp
