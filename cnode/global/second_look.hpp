// second_look: two nodes seem to differ. Is it a fault, or something that is on its way? Whoever asks waits until the
// trouble is over, asks, and asks again a moment later: the same difference twice is a fault. What is done about it is
// done a few times for one node; when that does not help, the node is left alone until both were alike once.
//
// mutual.hpp says what a difference is, and what is done.
#pragma once

#include "base/time.hpp"
#include "etf/atom.hpp"

#include <chrono>
#include <map>
#include <optional>

namespace remora::global {

template <class Difference>
class second_look {
public:
  static constexpr auto again_after = std::chrono::milliseconds(1000);

  explicit second_look(unsigned times_max) : times_max_(times_max) {}

  // Something happened after which nodes may differ. What was seen before it counts no more.
  void unsettled(base::time_point calm) {
    seen_.clear();
    deadline_ = calm;
  }
  void again(base::time_point now) {
    if (!deadline_) deadline_ = now + again_after;
  }
  // True once for each deadline.
  bool due(base::time_point now) {
    if (!deadline_ || *deadline_ > now) return false;
    deadline_.reset();
    return true;
  }
  std::optional<base::time_point> next_deadline() const { return deadline_; }

  // Is it a fault that something is done about now? If not, it is looked at again, unless that was done too often.
  bool is_fault(etf::atom const& node, Difference const& difference, base::time_point now) {
    auto const [before, first] = seen_.try_emplace(node, difference);
    if (first || !(before->second == difference)) {
      before->second = difference;
      again(now);
      return false;
    }
    seen_.erase(before);
    return ++times_[node] <= times_max_;
  }
  void alike(etf::atom const& node) {
    seen_.erase(node);
    times_.erase(node);
  }
  void forget_difference(etf::atom const& node) { seen_.erase(node); }

private:
  unsigned times_max_;
  std::optional<base::time_point> deadline_;
  std::map<etf::atom, Difference> seen_;
  std::map<etf::atom, unsigned> times_; // that something was done, since both were alike
};

} // namespace remora::global
