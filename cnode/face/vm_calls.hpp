// Has VMs call their peers, because a connection that has gone silent is listed until net_ticktime.
#pragma once

#include "hosts/gateway.hpp"

#include <chrono>
#include <string>
#include <vector>

namespace remora::face {

// A call gets this much less than the whole inquiry, so that the VM's report can arrive.
inline constexpr auto vm_report_time = std::chrono::milliseconds(500);
// With this, a call has the default timeout of gen_server:call/2.
inline constexpr auto confirmation_time = std::chrono::seconds(5) + vm_report_time;

// The list of the VM's peers among `nodes` whose answer does not reach it in time. It takes longer than `time` if the VM
// itself hangs, so that ask_each() has no entry and no peer is blamed.
node::task<etf::term> unanswered_by(node::self me, hosts::gateway way, etf::atom vm,
                                    std::vector<std::string> nodes, base::duration time);

// Whether a call went unanswered although no node hangs. Its connection may only be slow.
bool needs_confirmation(etf::view views);

} // namespace remora::face
