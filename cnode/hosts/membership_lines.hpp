// What the log says about the news of membership.
#pragma once

#include "hosts/absences.hpp"
#include "node/effects.hpp"
#include "swim/types.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace remora::hosts {

class membership_lines {
public:
  node::notice of(swim::news const& news, std::optional<absences> const& known);

private:
  node::notice of_member(swim::member_changed const& change, std::optional<swim::absence> const& absent);

  // A dead member that joins with the same creation has only been silent.
  std::map<std::string, std::uint32_t> creations_of_dead_;
};

} // namespace remora::hosts
