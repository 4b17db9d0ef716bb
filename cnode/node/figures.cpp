#include "node/figures.hpp"

#include "node/core.hpp"

#include <algorithm>

namespace remora::node {

std::vector<peer_figures> core::figures() const {
  std::vector<peer_figures> out;
  out.reserve(peers_.size());
  for (auto const& [name, p] : peers_) {
    peer_figures f{.name = std::string(name.text()), .connection = p->connection};
    f.waiting_bytes = p->queued_bytes;
    if (p->where == peer::state::awaited) f.where = peer_figures::state::awaited;
    if (p->where == peer::state::up) {
      auto const& wire = *p->wire;
      f.where = peer_figures::state::up;
      f.since = wire.up_since;
      f.address = wire.address;
      f.hidden = p->hidden;
      f.incoming = wire.incoming;
      f.command = p->command;
      f.remora = p->fans_out;
      f.flags = p->flags;
      f.creation = p->creation;
      f.traffic = wire.traffic;
      f.waiting_bytes = wire.wire->out().bytes();
      f.busy = wire.wire->out().busy();
    }
    out.push_back(std::move(f));
  }
  std::sort(out.begin(), out.end(), [](auto const& a, auto const& b) { return a.name < b.name; });
  return out;
}

// Where each of many has the same limit, the one that is closest to it counts.
std::vector<base::limit_use> core::limits_in_use() const {
  auto const& l = options_.limits;
  std::size_t queued = 0;
  std::size_t outbox = 0;
  std::size_t fragmented = 0;
  std::size_t monitors = 0;
  std::size_t links = 0;
  std::size_t kept = 0;
  for (auto const& [name, p] : peers_) {
    queued = std::max(queued, p->queued_bytes);
    if (p->where == peer::state::up) {
      outbox = std::max(outbox, p->wire->wire->out().bytes());
      fragmented = std::max(fragmented, p->wire->wire->fragmented_bytes());
    }
    monitors = std::max(monitors, p->monitors.size());
    links = std::max(links, p->links.size());
    kept = std::max(kept, ledger_.bytes_of(name.text()));
  }
  std::size_t mailbox = 0;
  std::size_t messages = 0;
  for (auto const& [id, p] : processes_) {
    mailbox = std::max(mailbox, p->mailbox_bytes);
    messages = std::max(messages, p->mailbox.size() + p->urgent.size());
  }
  auto const use = [](std::string_view limit, std::size_t used, std::size_t max) {
    return base::limit_use{limit, static_cast<double>(used), static_cast<double>(max)};
  };
  return {use("peers_max", peers_.size(), l.peers_max),
          use("handshakes_max", unproven_.size(), l.handshakes_max),
          use("processes_max", processes_.size(), l.processes_max),
          use("mailbox_bytes_max", mailbox, l.mailbox_bytes_max),
          use("mailbox_messages_max", messages, l.mailbox_messages_max),
          use("outbox_bytes_max", outbox, l.connection.out.bytes_max),
          use("fragmented_bytes_max", fragmented, l.connection.in.fragmented_bytes_max),
          use("peer_queue_bytes_max", queued, l.peer_queue_bytes_max),
          use("queue_bytes_max", queued_bytes_, l.queue_bytes_max),
          use("monitors_per_peer_max", monitors, l.monitors_per_peer_max),
          use("links_per_peer_max", links, l.links_per_peer_max),
          use("kept_bytes_per_peer_max", kept, l.kept_bytes_per_peer_max)};
}

} // namespace remora::node
