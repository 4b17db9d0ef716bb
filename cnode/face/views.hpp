// Who sees whom: each node asks its peers what they see, because after a cut or a lost connection they disagree, and one
// node's own view does not show it. Remora nodes answer remora:view/0, OTP nodes what erlang:nodes/0 and their settings say.
//
// By rpc: remora:views/0 asks now. The page's desk asks while somebody looks.
#pragma once

#include "face/subject.hpp"

#include <chrono>

namespace remora::face {

inline constexpr std::size_t asked_max = 64; // of the visible peers, by name
inline constexpr auto view_time = std::chrono::seconds(2);
inline constexpr std::size_t view_bytes_max = 1U << 20U; // of one peer; what is more counts as no answer

// A list of what own_view() makes, this node's first; who did not answer in time has `answered` false. `settings`: with those
// of OTP nodes, which are four more questions for each, and with their calls to their peers (vm_calls.hpp), which take
// `calls_time` at most.
node::task<etf::term> collect_views(node::self me, subject const& s, bool settings,
                                    base::duration calls_time = view_time);

// remora:status/0, view/0, views/0 and confirmed_views/0, and the functions of entities.hpp and services.hpp.
void install(subject const& s);

} // namespace remora::face
