// The service's side of remora_native_batcher.erl, which sends the calls of many processes as one message.
//
//   remora:serve_batches(Batcher)    returns the pid of a server, or `unbatched` if the node's limits are too low
//   remora:single_call_bytes_max()   returns the limit of a single call's arguments. Release 0.8.0 has no single calls
//   to the server                    [{Module, Function, GroupLeader, [{Alias, Caller, Arguments}]}], or {cancel, Alias}
//   to the server, from a caller     {Module, Function, GroupLeader, {Alias, Caller, Arguments}}, a single call
//   to the batcher, after each batch a list with a Reply for each call, or `later` for one that goes to Alias.
//   to Alias                         {Alias, Reply}, if the call is single or has a process, or the batch is slow. A Reply is:
//     {ok, Value}                    its result
//     {exited, Reason}               it had a process, and this is sent when that exits. Reason is that of erpc, with
//                                    `remora_call` in the place of the reference
//     unbatched                      it has not run, and is to be made by erpc
#pragma once

#include "node/core.hpp"

namespace remora::otp {

void install_batched_calls(node::core& node);

} // namespace remora::otp
