// Whose TCP sockets listen on this machine, by the kernel's word.
// epmd lists whatever any local user registers, and the node that dials
// proves itself first: so a node that only epmd knows is dialled only if its listener belongs to an allowed user.
#pragma once

#include "base/result.hpp"

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <sys/types.h>

namespace remora::io {

using users = std::set<::uid_t>;
// Of each port: the users that listen there, on any address. The error is a sentence.
base::result<std::map<std::uint16_t, users>, std::string> listeners();

// True when at least one user listens on this port, and all that do are allowed.
bool belongs_to(std::map<std::uint16_t, users> const& all, std::uint16_t port, users const& allowed);

// `text` is a user's name or number; the error is a sentence. A user whose listeners the system hides is refused.
base::result<::uid_t, std::string> find_user(std::string const& text);

} // namespace remora::io
