// Native code registers its names as soon as it runs. Before the node has the cluster's names, a taken name would be
// granted, and the clash would then kill one of the two holders. So a registration first waits for the joins under way.
#pragma once

#include "global/state.hpp"
#include "node/core.hpp"

#include <functional>
#include <map>
#include <optional>
#include <string>

namespace remora::hosts {

// Waits for one peer, unless that takes no part in `global`.
node::task<> wait_for_join(node::self me, global::state const& tables, etf::atom peer);

class names_sync {
public:
  // `is_starting` says whether the node still expects its first connections.
  explicit names_sync(std::function<bool()> is_starting) : is_starting_(std::move(is_starting)) {}

  // Returns the peer whose names have not arrived in time, if there is one.
  node::task<std::optional<etf::atom>> wait(node::self me, global::state const& tables);

private:
  std::optional<node::peer_figures> find_awaited(node::core const& node, global::state const& tables) const;

  std::function<bool()> is_starting_;
  std::map<std::string, base::time_point> answered_; // When the name server of a peer answered.
};

} // namespace remora::hosts
