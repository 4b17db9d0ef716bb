#include "otp/call.hpp"

#include "etf/lists.hpp"
#include "node/running_work.hpp"

namespace remora::otp {

using etf::am;
using etf::lst;
using etf::make;
using etf::tup;

namespace {

// Made by functions, not in braces within the coroutine: GCC 12 destroys the parts of such an aggregate
// twice.
outcome error_of(etf::term reason, etf::term stack) {
  return {.ended = outcome::how::error, .value = std::move(reason), .stack = std::move(stack)};
}
outcome returned(etf::term value) {
  return {.ended = outcome::how::returned, .value = std::move(value), .stack = {}};
}
outcome exited(etf::term reason) {
  return {.ended = outcome::how::exit, .value = std::move(reason), .stack = {}};
}

outcome raised_outcome(node::raised const& r, etf::term stack) {
  switch (r.how) {
  case node::raised::kind::error: return error_of(r.reason, std::move(stack));
  case node::raised::kind::exit: return exited(r.reason);
  case node::raised::kind::throw_: return {.ended = outcome::how::threw, .value = r.reason, .stack = {}};
  }
  return {};
}

} // namespace

node::task<outcome> call_function(node::self me, etf::atom module, etf::atom function, etf::term arguments) {
  auto const count = etf::proper_length(arguments);
  if (!count) { // what a BEAM raises, too
    auto const whole = make(lst(module, function, arguments));
    co_return error_of(make(am("badarg")), me.node().functions().trace("erlang", "apply", whole));
  }
  auto const& table = me.node().functions();
  auto const* const f = table.find(module.text(), function.text(), *count);
  if (f == nullptr)
    co_return error_of(make(am("undef")), table.trace(module.text(), function.text(), arguments));
  node::begin_function(me.raw(), module, function, *count);
  auto const outbox_bytes_max = me.node().options().limits.connection.out.bytes_max;
  outcome out;
  try {
    out = returned(co_await (*f)(me, arguments));
    node::require_sendable(out.value, outbox_bytes_max);
  } catch (...) {
    auto const r = node::current_failure(outbox_bytes_max);
    out = raised_outcome(r, table.trace(module.text(), function.text(), arguments, r.cause));
  }
  node::end_function(me.raw());
  // Backpressure keeps only three quarters of the outbox free, so a very large answer waits for all of it.
  while (out.value.size() > outbox_bytes_max / 2 && !me.writable(me.raw().works_for).await_ready())
    co_await me.writable(me.raw().works_for);
  co_return out;
}

etf::term erpc_result(etf::view tag, outcome const& o) {
  switch (o.ended) {
  case outcome::how::threw: return make(tup(tag, am("throw"), o.value));
  case outcome::how::exit: return make(tup(tag, am("exit"), o.value));
  case outcome::how::error: return make(tup(tag, am("error"), o.value, o.stack));
  case outcome::how::returned: break;
  }
  return make(tup(tag, am("return"), o.value));
}

etf::term rpc_result(outcome const& o) {
  auto const badrpc = [](etf::view reason) { return make(tup(am("badrpc"), tup(am("EXIT"), reason))); };
  switch (o.ended) {
  case outcome::how::error: return badrpc(make(tup(o.value, o.stack)));
  case outcome::how::exit: return badrpc(o.value);
  case outcome::how::returned:
  case outcome::how::threw: return o.value;
  }
  return o.value;
}

} // namespace remora::otp
