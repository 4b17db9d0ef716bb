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
  if (change.what == change::died) {
    auto& added = dead_[one.node] = {.at = now, .cluster_size = takes_part ? cluster_size : 0};
    if (takes_part) added.missing = shrunk_by();
  }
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

// A node that keeps crashing under new names shrinks the cluster by one, and not by one for each name.
std::size_t losses::shrunk_by() const {
  auto largest = alive_.size() + suspect_.size();
  for (auto const& [node, one] : dead_) largest = std::max(largest, one.cluster_size);
  return largest - alive_.size();
}

// A new member does not make the other side of a partition smaller, so this is the most at any one time.
std::size_t losses::missing() const {
  auto lost = suspect_.size();
  auto most = shrunk_by();
  for (auto const& [node, one] : dead_) {
    if (one.cluster_size > 0) ++lost;
    most = std::max(most, one.missing);
  }
  return std::min(lost, most);
}

bool losses::is_written_off(death const& one, base::time_point now) const {
  return majority_since_ && now >= std::max(one.at, *majority_since_) + written_off_after;
}

void losses::write_off(base::time_point now) {
  std::erase_if(dead_, [&](auto const& one) { return is_written_off(one.second, now); });
}

} // namespace remora::swim
