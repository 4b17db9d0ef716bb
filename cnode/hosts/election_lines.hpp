// The log line for each piece of news of the election.
#pragma once

#include "node/core.hpp"
#include "raft/types.hpp"

namespace remora::hosts {

node::notice election_line(raft::news const& news);

} // namespace remora::hosts
