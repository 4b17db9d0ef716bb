// Tells the members that died in a healthy cluster from those that may be on the other side of a partition.
// Membership keeps both for a day, but only the second kind says anything about this node's health.
//
// A partition shows as one death after another, so the node still sees a majority at the first of them. A
// death is therefore written off only when the node has seen a majority for a whole minute after it.
// The majority is that of the nodes that take part in membership, because each VM would count twice.
#pragma once

#include "base/time.hpp"
#include "swim/types.hpp"

#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace remora::swim {

class losses {
public:
  static constexpr base::duration written_off_after = std::chrono::minutes(1);

  void handle(member_changed const& change, base::time_point now);

  // Whether the member is dead, and has not been written off.
  bool contains(std::string_view node, base::time_point now) const;
  // Whether more members are missing than this node sees.
  bool outnumber_the_living() const { return missing() > alive_.size(); }

private:
  struct death {
    base::time_point at;
    std::size_t cluster_size = 0; // It includes this member, and is 0 for a VM.
    std::size_t missing = 0;      // So many were missing just after it.
  };

  std::size_t shrunk_by() const;
  std::size_t missing() const;
  bool is_written_off(death const& one, base::time_point now) const;
  void write_off(base::time_point now);

  std::set<std::string, std::less<>> alive_;
  std::set<std::string, std::less<>> suspect_;
  std::map<std::string, death, std::less<>> dead_;
  std::optional<base::time_point> majority_since_;
};

} // namespace remora::swim
