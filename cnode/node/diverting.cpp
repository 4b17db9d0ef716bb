// Signals of processes that live outside the node, as those of a relinked ei program do.
#include "node/signals.hpp"

namespace remora::node {

send_status core::send_signal(std::string_view peer_name, etf::view control, dist::payload const& payload) {
  auto const write = [&](etf::builder& b, peer const&) { b.copy(control); };
  return signal_to(peer_name, 0, false, write, payload);
}

void core::count_written(connection_id id, std::uint64_t signals, std::uint64_t bytes) {
  auto* const c = find_connection(id);
  if (c == nullptr) return;
  counts_.signals_out += signals;
  counts_.bytes_out += bytes;
  c->traffic.signals_out += signals;
  c->traffic.writes += signals;
  c->traffic.bytes_out += bytes;
}

void core::hold_peer(std::string_view peer_name, bool held) {
  auto const* const p = find_peer(peer_name);
  if (p == nullptr || p->wire == nullptr) return;
  if (held)
    add_hold(*p->wire);
  else
    remove_hold(*p->wire);
}

} // namespace remora::node
