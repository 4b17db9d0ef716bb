// Has VMs call their peers, because a connection that has gone silent is listed until net_ticktime.
#pragma once

#include "hosts/gateway.hpp"

#include <map>
#include <string>

namespace remora::face {

// `views` are by node (views.hpp). That of a VM gets `unanswered_by`: the peers whose answer did not reach it in time.
node::task<> add_unanswered_calls(node::self me, hosts::gateway way, std::map<std::string, etf::term>& views);

} // namespace remora::face
