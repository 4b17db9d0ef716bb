// Which nodes count for this node's health. Membership also lists visitors, and nodes that have stopped or
// have been replaced. Those are not on the other side of a partition, and nobody has to repair them.
#pragma once

#include "discovery/types.hpp"
#include "hosts/membership.hpp"
#include "swim/types.hpp"

#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

class counted_nodes {
public:
  // The members are sorted by name. They and the membership must outlive this object.
  counted_nodes(hosts::membership const& membership, std::vector<swim::member> const& members,
                discovery::status const& discovery);

  bool counts(swim::member const& member) const;
  // Whether it counts, and may be on the other side of a partition if it is not alive.
  bool counts_for_majority(swim::member const& member) const;
  // Whether a listed node has stopped so recently that its source need not know yet.
  bool has_just_stopped(discovery::node_status const& node) const;

private:
  swim::member const* find(std::string_view node) const;
  swim::member const* participant_of(swim::member const& member) const;

  hosts::membership const& membership_;
  std::vector<swim::member> const& members_;
  std::set<std::string, std::less<>> listed_; // It has both a VM and its companion if either is listed.
  bool is_listing_complete_;
  bool is_outnumbered_;
};

} // namespace remora::face
