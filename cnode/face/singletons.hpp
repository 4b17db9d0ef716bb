// Where each singleton runs, read from its groups (remora_turn_server.erl) and from the election.
#pragma once

#include "face/subject.hpp"

#include <map>
#include <string>

namespace remora::face {

// The VM of each singleton, by name. It is empty if this node knows of none that runs it.
std::map<std::string, std::string> locate_singletons(subject const& s);

} // namespace remora::face
