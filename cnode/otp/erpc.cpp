// The entry points of erpc and rpc (lib/kernel/src/erpc.erl, execute_call/4 and execute_cast/3): a peer
// spawns them here, and the exit reason of the process is the answer.
#include "otp/call.hpp"
#include "otp/parts.hpp"

namespace remora::otp {

using etf::am;
using etf::make;
using etf::tup;

namespace {

node::task<etf::term> execute_call(node::self me, etf::term arguments) {
  auto const [result, module, function, args] = node::detail::spread<4>(arguments);
  // A caller that exits or times out takes its monitor with it.
  auto const check_caller = [me](node::watch_key const&) {
    if (me.raw().watchers.empty()) me.node().abandon(me.raw());
  };
  me.raw().watchers.unwatched = check_caller;
  if (me.raw().links.empty()) check_caller({});
  co_await exit_with_outcome(me, etf::term(result), module, function, arguments.part(args));
  co_return make(am("ok"));
}

node::task<etf::term> execute_cast(node::self me, etf::term arguments) {
  auto const [module, function, args] = node::detail::spread<3>(arguments);
  if (!module.is_atom() || !function.is_atom()) node::raise_error("badarg");
  auto const o = co_await call_function(me, etf::atom::recent(*module.atom_text()),
                                        etf::atom::recent(*function.atom_text()), arguments.part(args));
  if (o.ended == outcome::how::error) me.end_with(make(tup(o.value, o.stack)));
  if (o.ended == outcome::how::exit) me.end_with(o.value);
  co_return make(am("ok"));
}

} // namespace

void install_erpc(node::core& node) {
  node.functions().add("erpc", "execute_call", 4, execute_call);
  node.functions().add("erpc", "execute_cast", 3, execute_cast);
}

} // namespace remora::otp
