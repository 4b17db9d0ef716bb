// A node from its start on a thread of its own until it stops or the program exits.
#pragma once

#include "c_api/node.hpp"
#include "cli/settings.hpp"

namespace remora::c_api {

using node_ptr = std::unique_ptr<remora_node, decltype(&remora_free)>;

// These three throw the reason of a failure.
cli::settings read_settings(char const* name, char const* const* options);
node_ptr make_node(cli::settings const& settings);
void start_node(remora_node& node);

} // namespace remora::c_api
