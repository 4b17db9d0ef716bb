// Each core at home in a node, one file each, and what they hear of each other: the application's VM is a member and
// may hang, the death of a member starts an election, and the first members are the first voters.
#pragma once

#include "hosts/absences.hpp"
#include "hosts/application.hpp"
#include "hosts/discovery.hpp"
#include "hosts/drainer.hpp"
#include "hosts/election.hpp"
#include "hosts/gateway.hpp"
#include "hosts/groups.hpp"
#include "hosts/membership.hpp"
#include "hosts/names.hpp"
#include "hosts/scopes.hpp"
#include "hosts/shards.hpp"

#include "node/core.hpp"

#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace remora::hosts {

// What runs from the start.
struct begin {
  std::vector<std::string> pg_scopes{};
  std::optional<global::options> registry{}; // none: the node takes no part in `global`
};

// Shared: each lives as long as somebody holds it, and its processes.
struct all {
  hosts::groups groups;
  std::optional<hosts::names> names; // as `registry`
  hosts::discoverer discoverer;      // rests until it is told where nodes are listed
  hosts::application application;    // the VM beside us
  hosts::membership membership;      // rests until it is started
  hosts::election election;          // likewise
  hosts::drainer drainer;            // what has to be done before this node goes
  hosts::scopes scopes;              // native ones; none until they are started
  hosts::gateway gateway;            // It rests unless this is a hidden companion.
  hosts::shards shards{};            // It starts with the election.
  hosts::absences absences{};        // It knows why other nodes are not there.
  // The node had joined its cluster when another one came. What it then has to exchange is the newcomer's start, not its own.
  std::shared_ptr<bool> has_joined = std::make_shared<bool>(false);
};
all install(node::core& node, begin const& now);

} // namespace remora::hosts
