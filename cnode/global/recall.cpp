#include "global/recall.hpp"

#include <algorithm>
#include <utility>

namespace remora::global {

void recall::before_write(etf::pid const& writer, etf::view name, etf::pid const* successor) {
  if (!s_.nodes.is_app(writer.node) || names_.size() >= s_.opts.limit.round_requests_max) return;
  auto const* const row = s_.names().find(name);
  if (row == nullptr || !row->is_written_here) return;
  // The VM may not have seen the row of another node's process. That is a conflict, which the join resolves.
  if (successor != nullptr && (*successor == row->pid || row->pid.node != writer.node)) return;
  auto const* const lock = s_.locks().global();
  if (lock == nullptr || std::ranges::find(lock->holders, writer) == lock->holders.end()) return;
  if (names_.empty()) asked_.ask(writer.node, *etf::make(etf::am("get_known")));
  writer_ = writer;
  names_.push_back(row->name);
}

void recall::answer(etf::pid const& caller, reply r) {
  if (!names_.empty() && caller == writer_ && held_.size() < s_.opts.limit.round_requests_max)
    held_.push_back(std::move(r));
  else
    s_.emit(std::move(r));
}

bool recall::heard(etf::view message) {
  auto const known = asked_.take_answer(message);
  if (!known) return false;
  auto missed = s_.nodes.known();
  missed.erase(known->subject);
  auto members = known->reply.list();
  while (auto const member = members ? members->next() : std::nullopt)
    missed.erase(etf::atom(member->atom_text().value_or("")));
  for (auto const& name : std::exchange(names_, {}))
    for (auto const& [node, version] : missed)
      calls_.tell(node, *etf::make(etf::tup(etf::am("unregister"), name)));
  for (auto& r : std::exchange(held_, {})) s_.emit(std::move(r));
  return true;
}

void recall::vm_lost() {
  asked_.abandon();
  names_.clear();
  held_.clear();
}

} // namespace remora::global
