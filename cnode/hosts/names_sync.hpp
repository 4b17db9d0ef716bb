// Before the node has the cluster's names, a taken name would be granted, and the clash would then kill one of the two
// holders. So `connect` and the registrations of native code wait for the joins under way.
//
// A name server hears of a connection before any request on it. So by its answer, it has begun to join, or knows this
// node through a third one, or takes no part in `global`. One that does not answer may hang, and is waited for.
#pragma once

#include "global/state.hpp"
#include "node/core.hpp"

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

namespace remora::hosts {

class names_sync : public std::enable_shared_from_this<names_sync> {
public:
  static constexpr auto poll_interval = std::chrono::milliseconds(5);
  static constexpr auto time_max = std::chrono::seconds(30);

  // Waits for one peer or for all. Returns a peer whose names have not arrived in time, if there is one.
  node::task<std::optional<etf::atom>> wait(node::self me, global::state const& tables,
                                            std::optional<etf::atom> only, base::time_point deadline);

  struct unjoined {
    std::vector<etf::atom> awaited;
    std::vector<etf::atom> outsiders;
  };
  // It asks the name server of each such peer once for each connection, and does not wait for the answer.
  unjoined find_unjoined(node::self me, global::state const& tables,
                         std::optional<etf::atom> const& only = {});

private:
  struct inquiry {
    std::uint64_t connection;
    std::optional<base::time_point> answered_at{};
    bool knows_us = false;
  };

  bool is_awaited(node::self me, global::state const& tables, etf::atom const& peer,
                  std::uint64_t connection);
  node::task<> inquire(node::self me, etf::atom peer, std::uint64_t connection);

  std::map<etf::atom, inquiry> inquiries_;
};

} // namespace remora::hosts
