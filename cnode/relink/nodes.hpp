// The program's nodes, by name and cookie, because programs copy an ei_cnode and let it go out of scope.
#pragma once

#include "relink/relay.hpp"

namespace remora::relink {

// Starts the node at its first use, with the options in REMORA_EI_OPTIONS. Throws the reason of a failure.
std::shared_ptr<relay> relay_of(ei_cnode const& identity);

} // namespace remora::relink
