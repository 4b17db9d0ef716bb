// How a call from C reaches the node. It runs as a process on the node's thread while its caller waits, so it may use
// the caller's memory.
#pragma once

#include "c_api/error.hpp"
#include "c_api/node.hpp"
#include "c_api/waiting.hpp"

namespace remora::c_api {

void require_usable(remora_node const* node);

// `call` gets its own process, in which it may wait, and the program's, on whose behalf it acts. If the thread is
// cancelled, that process is killed first.
using node_call = std::function<node::task<int>(node::self me, node::self program)>;
int run_on_node(remora_node* node, node_call const& call);
int on_node(remora_node* node, node_call const& call); // The same within guarded().

// Valid until the calling process waits.
node::self program_of(node::self me, remora_node const& node);

} // namespace remora::c_api
