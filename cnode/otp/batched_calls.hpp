// The service's side of remora_native_batcher.erl, which sends the calls of many processes as one message.
//
//   remora:serve_batches(Batcher)    returns the pid of a server, or `unbatched` if the node's limits are too low
//   to the server                    [{Module, Function, GroupLeader, [{Alias, Caller, Arguments}]}], or {cancel, Alias}
//   to the batcher, for each batch   a list with one of these for each call:
//     {ok, Value}                    its result
//     later                          it has a process, whose exit sends {Alias, {exited, Reason}} to Alias. Reason is
//                                    that of erpc, with `remora_call` in the place of the reference
//     unbatched                      it has not run, and is to be made by erpc
//
// In a batch that takes long, a result or `unbatched` goes ahead as {Alias, Reply} to Alias, and the list has `later`.
#pragma once

#include "node/core.hpp"

namespace remora::otp {

void install_batched_calls(node::core& node);

} // namespace remora::otp
