#include "io/send_queue.hpp"

#include "etf/reader.hpp"
#include "node/core.hpp"

#include <algorithm>
#include <chrono>

namespace remora {

sender::status sender::send(address to, etf::term message, std::stop_token const& stop) const {
  return queue_->push({std::move(to), std::move(message)}, stop, base::duration::max());
}

sender::status sender::send(address to, etf::term message, base::duration timeout) const {
  return queue_->push({std::move(to), std::move(message)}, {}, timeout);
}

} // namespace remora

namespace remora::io {

namespace {

constexpr base::duration send_wait_max = std::chrono::years(100); // A longer wait would overflow the clock.
constexpr auto full_mailbox_pause = std::chrono::milliseconds(1);

bool has_full_mailbox(node::core& node, sender::address const& to) {
  node::process const* receiver = nullptr;
  if (auto const* const named = std::get_if<etf::destination>(&to))
    receiver = named->pid ? node.find_process(node::local_id_of(*named->pid))
                          : node.find_registered(named->name.text());
  else
    receiver = node.find_process(std::get<etf::reference>(to));
  return receiver != nullptr && node.mailbox_full(*receiver);
}

node::task<> await_receiver(node::self me, sender::address const& to) {
  auto const* const alias = std::get_if<etf::reference>(&to);
  auto const& peer = alias != nullptr ? alias->node : std::get<etf::destination>(to).where();
  me.raw().works_for = peer; // Many senders that resume together must not overflow its outbox.
  if (peer.empty() || peer == me.node().name()) {
    while (has_full_mailbox(me.node(), to)) co_await me.sleep(full_mailbox_pause);
  } else {
    if (!me.node().connected(peer.text())) co_await me.connect_for_signal(peer);
    co_await me.writable(peer);
  }
}

} // namespace

sender::status send_queue::push(item next, std::stop_token const& stop, base::duration timeout) {
  node::require_sendable(next.message, outbox_bytes_max_);
  if (auto const* const to = std::get_if<etf::destination>(&next.to); to != nullptr && !to->pid)
    etf::require_atom_text(to->name.text());
  std::unique_lock hold(lock_);
  auto const is_ready = [this] {
    return is_closed_ || (items_.size() < sender::messages_max && bytes_ < sender::bytes_max);
  };
  if (!is_ready() && !node_.is_node_thread())
    has_room_.wait_for(hold, stop, std::min(timeout, send_wait_max), is_ready);
  if (is_closed_ || stop.stop_requested()) return sender::status::closed;
  if (!is_ready()) return sender::status::full;
  bytes_ += next.message.size();
  items_.push_back(std::move(next));
  if (!std::exchange(is_forwarding_, true))
    node_.spawn([queue = shared_from_this()](node::self me) { return queue->forward(me); });
  return sender::status::accepted;
}

// A message stays in the queue while its receiver is awaited, so that flush_and_close() finds it.
node::task<> send_queue::forward(node::self me) {
  while (true) {
    auto const to = next_address();
    if (!to) co_return;
    co_await await_receiver(me, *to);
    if (auto const next = pop()) send(*next);
    co_await me.node().yield(me.raw());
  }
}

std::optional<sender::address> send_queue::next_address() {
  std::lock_guard const hold(lock_);
  is_forwarding_ = !items_.empty();
  return is_forwarding_ ? std::optional(items_.front().to) : std::nullopt;
}

std::optional<send_queue::item> send_queue::pop() {
  std::lock_guard const hold(lock_);
  if (items_.empty()) return std::nullopt;
  auto first = std::move(items_.front());
  items_.pop_front();
  bytes_ -= first.message.size();
  if (items_.size() <= sender::messages_max / 2 && bytes_ <= sender::bytes_max / 2) has_room_.notify_all();
  return first;
}

void send_queue::send(item const& next) const {
  std::visit([&](auto const& to) { node_.owner().send(to, next.message); }, next.to);
}

std::deque<send_queue::item> send_queue::close() {
  std::lock_guard const hold(lock_);
  is_closed_ = true;
  has_room_.notify_all();
  return std::exchange(items_, {});
}

void send_queue::flush_and_close() {
  for (auto const& next : close()) send(next);
}

} // namespace remora::io
