// The service's side of remora_native_batcher.erl, which sends the calls of many processes as one message.
//
//   remora:serve_batches(Batcher)    returns the pid of a server, or `unbatched` if the node's limits are too low
//   to the server                    [{Alias, Module, Function, Arguments, Caller, GroupLeader}], or {cancel, Alias}
//   to the batcher, for each batch   [Reply] of the calls that have ended at once
//   to Alias, for any other call     Reply
//
// Each call is a process, as with erpc. Reply is {Alias, ExitReason}, with `remora_call` in the place of erpc's
// reference, or {Alias} for a call that has not run and is to be made by erpc.
#pragma once

#include "node/core.hpp"

namespace remora::otp {

void install_batched_calls(node::core& node);

} // namespace remora::otp
