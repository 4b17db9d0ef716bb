// Backpressure: a peer that reads slowly delays the processes that send to it, instead of losing its connection.
//
// An outbox is congested from a quarter of its limit until it has drained to an eighth. Meanwhile two kinds of process do
// not run: those spawned for that peer, whose results would go there, and those that have added more than the high mark to it.
// The second rule spares services that send little, such as heartbeats. A server that waits fills its mailbox, which stops the
// reading of its callers' connections.
//
// A peer that reads nothing for stall_time may hang. Processes that also serve others run again then, and the connection
// closes if the outbox reaches its limit.
#include "node/core.hpp"

#include <chrono>
#include <utility>

namespace remora::node {

namespace {
constexpr auto stall_time =
    std::chrono::seconds(1); // It is well below the time after which a VM counts as hung.
} // namespace

void core::note_congestion(peer& p, std::size_t added) {
  if (!p.stalls_at && p.wire->wire->out().bytes() > congestion_mark()) p.stalls_at = now_ + stall_time;
  if (!p.stalls_at || running_ == nullptr || running_->sends_first) return;
  for (auto* const sender : {running_, find_process(running_->sends_with)}) {
    if (sender == nullptr) continue;
    sender->congested_bytes += added;
    if (sender->congested_bytes > options_.limits.connection.out.high_mark) sender->congests = p.name;
  }
}

void core::note_progress(peer& p) {
  if (!p.stalls_at) return;
  p.stalls_at = now_ + stall_time;
  if (p.wire->wire->out().bytes() > congestion_mark() / 2) return;
  p.stalls_at.reset();
  release_throttled(std::exchange(p.throttled, {}));
}

bool core::throttle(process& p) {
  if (p.works_for.empty() && p.congests.empty()) return false;
  auto const congested = [this](etf::atom const& name) {
    auto* const found = name.empty() ? nullptr : find_peer(name.text());
    return found != nullptr && found->stalls_at ? found : nullptr;
  };
  auto* waits_for = congested(p.works_for);
  std::optional<base::time_point> until;
  if (auto* const other = congested(p.congests);
      waits_for == nullptr && other != nullptr && now_ < *other->stalls_at) {
    waits_for = other;
    until = other->stalls_at;
  }
  if (waits_for == nullptr) {
    p.throttled = false;
    p.congested_bytes = 0;
    if (!p.congests.empty()) p.congests = {};
    return false;
  }
  if (!p.held.empty()) { // A connection that is not read cannot time out.
    if (now_ < *waits_for->stalls_at)
      until = waits_for->stalls_at;
    else
      release_mailbox(p);
  }
  set_deadline(p, until);
  if (!std::exchange(p.throttled, true)) waits_for->throttled.push_back(p.id);
  return true;
}

void core::release_throttled(std::vector<local_id> const& all) {
  for (auto const id : all)
    if (auto* const p = find_process(id); p != nullptr && std::exchange(p->throttled, false)) schedule(*p);
}

} // namespace remora::node
