#include "c_api/queued_sends.hpp"

#include "c_api/waiting.hpp"

#include <utility>

namespace remora::c_api {

namespace {
constexpr std::size_t queued_bytes_max = 256U << 10U; // The message that crosses it is still queued.
constexpr std::size_t queued_frame_bytes = 1024;      // It stands for a message's control and bookkeeping.
} // namespace

etf::atom const& queued_sends::item::peer() const {
  auto const* const alias = std::get_if<etf::reference>(&to);
  return alias != nullptr ? alias->node : std::get<etf::destination>(to).where();
}

// The queue enters an outbox even above its high mark, and must not bring it near its limit.
queued_sends::queued_sends(peers& connections, dist::outbox_limits const& limits)
    : peers_(connections), outbox_room_((limits.bytes_max - limits.high_mark) / 4) {}

std::size_t queued_sends::cost_of(item const& next) { return next.message.size() + queued_frame_bytes; }

bool queued_sends::try_push(item& next) {
  std::unique_lock hold(lock_);
  auto const bytes = bytes_ + cost_of(next);
  if (bytes_ >= queued_bytes_max || bytes > outbox_room_ || !ready_peers_.contains(next.peer())) return false;
  items_.push_back(std::move(next));
  bytes_ = bytes;
  if (std::exchange(is_bell_raised_, true)) return true;
  hold.unlock();
  cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  bell_.raise();
  return true;
}

void queued_sends::start(node::core& node, node::process& program) {
  program_.emplace(node, program);
  program.on_exit.emplace_back([this](node::self, etf::term const&) { forward_and_close(); });
  node.observe_peers([this](node::effect const& e) {
    if (auto const* const down = std::get_if<node::peer_down>(&e)) forget(etf::atom(down->node));
  });
}

void queued_sends::answer_bell() {
  bell_.lower();
  forward();
}

void queued_sends::forward() {
  std::unique_lock hold(lock_);
  is_bell_raised_ = false;
  if (items_.empty()) return;
  forwarding_.swap(items_);
  hold.unlock();
  std::size_t forwarded = 0;
  for (auto const& next : forwarding_) {
    send(next);
    forwarded += cost_of(next);
  }
  forwarding_.clear();
  hold.lock();
  bytes_ -= forwarded;
}

node::send_status queued_sends::send_now(item const& next) {
  auto const status = program_ ? send(next) : node::send_status::dropped;
  if (status == node::send_status::sent && next.peer() != program_->node().name()) {
    std::lock_guard const hold(lock_);
    ready_peers_.insert(next.peer());
  }
  return status;
}

node::send_status queued_sends::send(item const& next) {
  auto const status = std::visit([&](auto const& to) { return program_->send(to, next.message); }, next.to);
  peers_.note_sent(next.peer());
  if (status != node::send_status::sent) {
    std::lock_guard const hold(lock_);
    ready_peers_.erase(next.peer());
  }
  return status;
}

// Its messages are lost like those in its outbox. On a new connection they would follow a gap.
void queued_sends::forget(etf::atom const& peer) {
  std::lock_guard const hold(lock_);
  ready_peers_.erase(peer);
  auto const is_lost = [&](item const& one) { return one.peer() == peer; };
  for (auto const& one : items_) bytes_ -= is_lost(one) ? cost_of(one) : 0;
  std::erase_if(items_, is_lost);
}

void queued_sends::forward_and_close() {
  std::unique_lock hold(lock_);
  ready_peers_.clear();
  hold.unlock();
  forward();
  program_.reset();
}

} // namespace remora::c_api
