// Which signals belong to the program, and the frames in which ei reads them (eirecv.c).
#pragma once

#include "node/core.hpp"

namespace remora::relink {

// Returns nothing for a signal that is the node's, and an empty term for one that a VM would not send to ei.
std::optional<etf::term> control_for_program(node::core& node, dist::signal const& signal);

// The outbox must not have been opened with any flag, because ei reads only pass-through frames.
void push_frame(dist::outbox& out, etf::view control, dist::signal const& signal);

} // namespace remora::relink
