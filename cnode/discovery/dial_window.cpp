#include "discovery/dial_window.hpp"

#include <algorithm>

namespace remora::discovery {

namespace {

using namespace std::chrono_literals;

constexpr base::duration fast_handshake = 100ms;
constexpr base::duration slow_handshake = 500ms;
constexpr base::duration patience_min = 50ms;
constexpr base::duration patience_max = 3s;
constexpr base::duration measurement_life = 10s;
constexpr int wakeups_per_handshake = 20; // Of both nodes and epmd together.

} // namespace

void dial_window::began(base::time_point now) {
  if (now - measured_at_ > measurement_life) {
    size_ = size_initial;
    usual_time_ = {};
  }
  began_.push_back(now);
}

void dial_window::ended(base::time_point began_at) {
  began_.erase(std::find(began_.begin(), began_.end(), began_at));
}

void dial_window::succeeded(base::time_point began_at, base::time_point now) {
  auto const took = now - began_at;
  if (took == 0ns) return; // It needed no handshake.
  measured_at_ = now;
  usual_time_ = std::max(took, (3 * usual_time_ + took) / 4);
  if (took < fast_handshake && began_.size() >= size_) ++size_;
  // Attempts that began together are slow for one reason, which counts once.
  if (took > slow_handshake && began_at >= shrunk_at_) shrink(now);
}

void dial_window::timer_fired(base::duration lateness, base::time_point now) {
  auto expected = wakeups_per_handshake * lateness;
  if (expected >= fast_handshake) {
    // One late timer can be a pause. A lack of CPU also delays a handshake or another timer.
    if (is_fast() && now >= suspects_load_until_) expected = {};
    suspects_load_until_ = now + measurement_life;
  }
  if (expected < fast_handshake && !is_fast()) return; // Silent hosts must not keep a slow measurement alive.
  measured_at_ = now;
  usual_time_ = std::max(usual_time_, std::min(expected, patience_max));
  if (is_fast()) ++size_;
  if (expected > slow_handshake) shrink(now);
}

void dial_window::shrink(base::time_point now) {
  size_ = std::max<std::size_t>(1, size_ / 2);
  shrunk_at_ = now;
}

base::time_point dial_window::opens_at(std::size_t dial_limit) const {
  auto const fewer_than = [this](std::size_t count, base::duration within) {
    return began_.size() < count ? base::time_point::min() : began_[began_.size() - count] + within;
  };
  return std::max(fewer_than(size_, patience()), fewer_than(dial_limit, limit_time));
}

bool dial_window::is_fast() const { return usual_time_ < fast_handshake; }

base::duration dial_window::patience() const {
  return std::clamp(3 * usual_time_, patience_min, patience_max);
}

} // namespace remora::discovery
