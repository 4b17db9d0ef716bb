#include "global/lock_expiry.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::global {

// Only lockers use a list as the requester: it holds the lockers of both nodes.
bool lock_expiry::is_foreign(held_lock const& lock) const {
  return lock.requester->list() && std::ranges::none_of(lock.holders, [&](etf::pid const& holder) {
           return holder.node == s_.us || s_.nodes.is_known(holder.node);
         });
}

void lock_expiry::update() {
  auto const* const held = s_.locks().global();
  if (held == nullptr || !is_foreign(*held)) return deadline_.reset();
  if (!deadline_ || *requester_ != *held->requester) {
    requester_ = held->requester;
    deadline_ = s_.now() + s_.opts.call_timeout;
  }
  if (s_.now() < *deadline_) return;
  deadline_.reset();
  auto const holders = held->holders;
  s_.log(notice::level::warning,
         fmt::format("global: freed a lock that {} held without joining", holders.front().node.text()));
  for (auto const& holder : holders) s_.del_lock(*etf::make(etf::am("global")), *requester_, holder);
}

} // namespace remora::global
