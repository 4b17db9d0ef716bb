#include "door/rpc_outcome.hpp"

namespace remora::door {

using etf::am;
using etf::make;
using etf::tup;

namespace {

template <class Why>
etf::term failed_with(Why const& why) {
  return make(tup(am("error"), why));
}

// The stack of an undefined function begins with its own call, {M, F, Args, []}: arguments instead of an
// arity, because no such function was entered, and no place in a file. erpc cuts its own frames off
// (erpc.erl, trim_stack/4), so it is the first of what we get.
bool is_its_own(rpc_target const& asked, etf::view stack) {
  auto frames = stack.list();
  auto const first = frames ? frames->next() : std::nullopt;
  auto const frame = first ? first->tuple<4>() : std::nullopt;
  if (!frame) return false;
  auto const [module, function, arguments, place] = *frame;
  if (!module.is_atom(asked.module.text()) || !function.is_atom(asked.function.text())) return false;
  auto list = arguments.list();
  return list && list->left() == asked.arity && place.what() == etf::kind::nil;
}

// {erpc, Why}
etf::term refused(rpc_target const& asked, etf::view why) {
  if (why.is_atom("timeout")) return failed_with(am("timeout"));
  if (why.is_atom("noconnection")) return failed_with(tup(am("nodedown"), asked.node));
  return failed_with(tup(am("badrpc"), why));
}

etf::term failed(rpc_target const& asked, etf::view failure) {
  if (is_missing_function(asked, failure))
    return failed_with(tup(am("undef"), tup(asked.module, asked.function, asked.arity)));
  auto const pair = failure.tuple<2>();
  if (!pair) return failed_with(tup(am("badrpc"), failure));
  auto const [kind, what] = *pair;
  if (kind.is_atom("throw")) return failed_with(tup(am("raised"), am("throw"), what));
  if (auto const three = what.tuple<3>(); three && (*three)[0].is_atom("exception") && kind.is_atom("error"))
    return failed_with(tup(am("raised"), am("error"), (*three)[1]));
  auto const two = what.tuple<2>();
  if (two && kind.is_atom("exit") && (*two)[0].is_atom("exception"))
    return failed_with(tup(am("raised"), am("exit"), (*two)[1]));
  if (two && kind.is_atom("error") && (*two)[0].is_atom("erpc")) return refused(asked, (*two)[1]);
  return failed_with(tup(am("badrpc"), what));
}

} // namespace

bool is_missing_function(rpc_target const& asked, etf::view failure) {
  auto const pair = failure.tuple<2>();
  auto const raised = pair && (*pair)[0].is_atom("error") ? (*pair)[1].tuple<3>() : std::nullopt;
  if (!raised) return false;
  auto const [tag, reason, stack] = *raised;
  return tag.is_atom("exception") && reason.is_atom("undef") && is_its_own(asked, stack);
}

etf::term rpc_answer(rpc_target const& asked, node::call_result const& ended) {
  return ended ? make(tup(am("ok"), *ended)) : failed(asked, ended.error().reason);
}

} // namespace remora::door
