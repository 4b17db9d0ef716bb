// Asks several peers at the same time, so that one that hangs delays the result by one timeout at most.
#pragma once

#include "face/views.hpp"
#include "node/process.hpp"

#include <functional>
#include <map>
#include <string>
#include <vector>

namespace remora::face {

using peer_question = std::function<node::task<etf::term>(node::self, std::string const& peer)>;

// A peer has no entry if its answer takes longer than `timeout`, or is larger than view_bytes_max.
node::task<std::map<std::string, etf::term>> ask_each(node::self me, std::vector<std::string> peers,
                                                      peer_question ask, base::duration timeout = view_time);

} // namespace remora::face
