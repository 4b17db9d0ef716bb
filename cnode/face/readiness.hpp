// Is this node ready for traffic? What /readyz answers, and why not: the problems of face/verdict.hpp that block readiness.
#pragma once

#include "face/subject.hpp"

#include <cstddef>
#include <string>
#include <vector>

namespace remora::face {

// Sentences; none: it is ready. `quorum_of`: how many nodes the cluster has; 0: no quorum is asked for.
std::vector<std::string> why_not_ready(subject const& s, std::size_t quorum_of = 0);

} // namespace remora::face
