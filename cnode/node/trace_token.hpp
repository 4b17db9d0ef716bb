// The token of OTP's seq_trace. As in a VM, a process takes it from each message that it receives, and passes it on
// with its messages and to the processes that it spawns. The node emits no trace events.
#pragma once

#include "etf/term.hpp"

#include <cstddef>
#include <memory>

namespace remora::node {

using trace_token = std::shared_ptr<etf::term const>; // It is null where there is none.

inline constexpr std::size_t trace_token_bytes_max = 4096;

// A token that is too large or malformed is left out, because a VM does not check what it is given.
trace_token read_trace_token(etf::view term);

} // namespace remora::node
