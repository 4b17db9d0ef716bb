// The node's side of standby.hpp. Nothing stays held once the ready processes have run.
#include "node/standby.hpp"

#include "node/core.hpp"

namespace remora::node {

namespace {

constexpr std::size_t standby_copy_bytes_max = 64U << 10U; // Copying more costs as much as a write.

} // namespace

bool core::begin_holding(local_id process, connection_id connection) {
  if (holding_ && holding_->process == process && holding_->connection == connection) return true;
  release_held();
  if (standby_ == nullptr || !standby_->begin(connection)) return false;
  holding_ = holding{.process = process, .connection = connection};
  return true;
}

void core::write_soon(process const& from, etf::atom const& node) {
  auto const* const to = find_peer(node.text());
  if (to == nullptr || to->where != peer::state::up || to->wire->wire->out().empty()) return;
  auto& out = to->wire->wire->out();
  if (!begin_holding(from.id, to->connection) || out.busy() || out.bytes() > standby_copy_bytes_max)
    return write_now(node);
  // The writer gets them in one piece, because TLS must repeat a refused write with at least the same bytes.
  held_frame_.clear();
  while (!out.empty()) {
    auto const before = held_frame_.size();
    for (auto const part : out.gather()) held_frame_.append(part);
    out.written(held_frame_.size() - before);
  }
  standby_->add(held_frame_.view(), standby::frames::committed);
}

void core::hold(process& from, etf::reference const& alias, etf::term const& message) {
  auto const* const to = find_peer(alias.node.text());
  if (to == nullptr || to->where != peer::state::up) return;
  auto const& out = to->wire->wire->out();
  if (!out.empty()) write_soon(from, alias.node);
  if (!begin_holding(from.id, to->connection) || !out.empty()) {
    release_held(); // Only the latest messages can be withdrawn, and this one cannot.
    self(*this, from).send(alias, message);
    return write_now(alias.node);
  }
  scratch_.clear();
  dist::write::alias_send(scratch_, from.pid, alias, to->takes_altact());
  held_frame_.clear();
  out.append_frame(held_frame_, scratch_.bytes(), message);
  standby_->add(held_frame_.view(), standby::frames::one_withdrawable);
  ++holding_->signals;
}

std::size_t core::withdraw_held(process const& from) {
  return holding_ && holding_->process == from.id ? end_holding(true) : 0;
}

std::size_t core::end_holding(bool withdraws) {
  auto const ended = *std::exchange(holding_, std::nullopt);
  auto const held = standby_->take_back();
  auto const withdrawn = withdraws ? held.withdrawable : 0;
  auto* const c = find_connection(ended.connection);
  if (c == nullptr || !c->wire) return withdrawn;
  auto const leaving = held.bytes.view().first(withdraws ? held.committed : held.bytes.size());
  c->wire->out().push_ahead(leaving.subspan(held.written));
  counts_.bytes_out += held.written;
  c->traffic.written(held.written);
  counts_.signals_out += ended.signals - withdrawn;
  c->traffic.signals_out += ended.signals - withdrawn;
  mark_writable(*c);
  return withdrawn;
}

} // namespace remora::node
