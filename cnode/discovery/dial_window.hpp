// Decides how many handshakes may be in flight. A handshake that outlasts net_setuptime fails, and OTP answers a failed one
// by disconnecting others, so a cluster that is short of CPU must start fewer of them.
//
// The window works as TCP's does: it starts small, grows with each fast handshake and is halved by a slow one. An attempt
// that takes several times as long as the others leaves the window, so hosts that drop packets hold up no other.
#pragma once

#include "base/time.hpp"

#include <chrono>
#include <cstddef>
#include <vector>

namespace remora::discovery {

class dial_window {
public:
  static constexpr std::size_t size_initial = 4;
  // An attempt counts against the setting dial_limit for this long, whatever the window allows.
  static constexpr base::duration limit_time = std::chrono::milliseconds(500);

  void began(base::time_point now);
  void ended(base::time_point began_at);
  void succeeded(base::time_point began_at, base::time_point now);
  // No attempt has ended until opens_at(). Only late timers tell a lack of CPU from silent hosts then.
  void timer_fired(base::duration lateness, base::time_point now);

  // The next attempt may begin then, or when one ends.
  base::time_point opens_at(std::size_t dial_limit) const;
  // A handshake with a host that answers is expected to end within this time.
  base::duration patience() const;
  bool is_fast() const;
  std::size_t in_flight() const { return began_.size(); }

private:
  void shrink(base::time_point now);

  std::vector<base::time_point> began_; // Of the attempts in flight, the oldest first.
  std::size_t size_ = size_initial;
  base::duration usual_time_{}; // Of a handshake. It rises at once and falls slowly.
  base::time_point measured_at_{};
  base::time_point shrunk_at_{};
  base::time_point suspects_load_until_{};
};

} // namespace remora::discovery
