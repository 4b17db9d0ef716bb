// What an election without a leader learns from the rest of the node: which nodes may run, and what they answer to its roll
// call (raft/roll_call.hpp).
#pragma once

#include "hosts/application.hpp"
#include "hosts/discovery.hpp"
#include "hosts/election.hpp"
#include "hosts/gateway.hpp"
#include "node/core.hpp"
#include "raft/types.hpp"

#include <set>
#include <string>

namespace remora::hosts {

raft::seen survey_nodes(node::core const& node, discovery::roster const& roster, gateway const& way,
                        application const& app);

node::task<raft::inquiry_answer> inquire(node::self me, gateway way, raft::inquiry what);

void read_hosts(std::string_view own_node, discovery::roster const& roster, raft::inquiry const& what,
                host_listing const& there, host_listing const& here, raft::inquiry_answer& answer);

// The answer says only that the attempt is over. None is made while discovery is paused.
node::task<raft::inquiry_answer> dial_voter(node::self me, discoverer d, raft::inquiry what);

// It logs each source once that cannot give automatic voters their evidence.
void warn_of_partial_sources(node::core& node, discoverer const& d, std::set<std::string>& warned);

} // namespace remora::hosts
