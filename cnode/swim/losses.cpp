#include "swim/losses.hpp"

#include <algorithm>

namespace remora::swim {

// The majority changes only here, so what is due can wait for the next change, and needs no timer.
void losses::handle(member_changed const& change, base::time_point now) {
  write_off(now);
  auto const& one = change.member;
  bool const takes_part = one.kind == kind::remora;
  auto const cluster_size = alive_.size() + suspect_.size();
  alive_.erase(one.node);
  suspect_.erase(one.node);
  dead_.erase(one.node);
  if (change.what == change::died) dead_[one.node] = {now, takes_part ? cluster_size : 0};
  if (takes_part && one.status == status::alive) alive_.insert(one.node);
  if (takes_part && one.status == status::suspect) suspect_.insert(one.node);
  if (missing() >= alive_.size())
    majority_since_.reset();
  else if (!majority_since_)
    majority_since_ = now;
}

bool losses::contains(std::string_view node, base::time_point now) const {
  auto const found = dead_.find(node);
  return found != dead_.end() && !is_written_off(found->second, now);
}

// No more can be missing than the cluster has shrunk by. So a node that keeps crashing under new names is
// missing once, and not once for each name.
std::size_t losses::missing() const {
  auto lost = suspect_.size();
  auto largest = alive_.size() + suspect_.size();
  for (auto const& [node, one] : dead_) {
    if (one.cluster_size > 0) ++lost;
    largest = std::max(largest, one.cluster_size);
  }
  return std::min(lost, largest - alive_.size());
}

bool losses::is_written_off(death const& one, base::time_point now) const {
  return majority_since_ && now >= std::max(one.at, *majority_since_) + written_off_after;
}

void losses::write_off(base::time_point now) {
  std::erase_if(dead_, [&](auto const& one) { return is_written_off(one.second, now); });
}

} // namespace remora::swim
