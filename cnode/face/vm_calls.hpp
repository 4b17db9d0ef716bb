// Has VMs call their peers, because a connection that has gone silent is listed until net_ticktime.
#pragma once

#include "hosts/gateway.hpp"

#include <string>
#include <vector>

namespace remora::face {

// The list of the VM's peers among `nodes` whose answer does not reach it in time. It takes longer than view_time if the VM
// itself hangs, so that ask_each() has no entry and no peer is blamed.
node::task<etf::term> unanswered_by(node::self me, hosts::gateway way, etf::atom vm,
                                    std::vector<std::string> nodes);

} // namespace remora::face
