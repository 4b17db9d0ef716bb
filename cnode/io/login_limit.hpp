// The one limit on what a pool's logins have open: connections that are not ready yet, and lookups.
//
// A slow server looks like a dead one, so old attempts must get their time, and new ones must still find a server that is back.
// An attempt is therefore a *repeat* if another at the same address began shortly before it. Repeats make room first.
#pragma once

#include "base/time.hpp"

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <vector>

namespace remora::io {

class login_limit {
public:
  static constexpr std::size_t attempts_max = 10;
  // No attempt has to make room before this age, except repeats. Until then, later ones at its address are repeats.
  static constexpr auto patience = std::chrono::seconds(4);
  static constexpr auto patience_with_repeat = std::chrono::seconds(1);

  struct attempt {
    std::string address;
    base::time_point began_at;
    base::time_point wanted_by; // It is overdue from then on.
    std::function<void()> end;
  };
  using place =
      std::shared_ptr<attempt const>; // The attempt counts until this is destroyed, or `end` is called.

  // It may end another attempt. The result is null if there is no room yet.
  place admit(attempt newcomer);
  void end_overdue_repeats(base::time_point at);

private:
  std::vector<place> open_attempts();
  void end(place const& victim);

  std::vector<std::weak_ptr<attempt const>> attempts_; // The oldest is first.
};

} // namespace remora::io
