#include "global/holder_lookup.hpp"

#include "base/node_name.hpp"

#include <utility>

namespace remora::global {

void holder_lookup::begin(std::vector<etf::atom> const& members, std::vector<etf::term> names) {
  names_ = std::move(names);
  awaited_.clear();
  holders_.clear();
  if (names_.empty()) return;
  etf::builder whereis;
  whereis.export_fun("global", "whereis_name", 1);
  auto const request = rpc_request("lists", "map", whereis.take(), names_);
  // A member whose `rex` is blocked delays only one round.
  auto const silent = asked_.unanswered();
  for (auto const& node : members) {
    if (s_.nodes.vm_of(node) || silent.contains(node)) continue;
    asked_.ask(node, *request);
    awaited_.insert(node);
  }
}

bool holder_lookup::heard(etf::view message) {
  auto const answer = asked_.take_answer(message);
  if (!answer || awaited_.erase(answer->subject) == 0) return false;
  auto holders = answer->reply.list();
  for (auto const& name : names_) {
    auto const item = holders ? holders->next() : std::nullopt;
    if (!item) break;
    if (auto const pid = item->as_pid();
        pid && (pid->node == answer->subject || may_be_unreachable(pid->node)))
      holders_.insert_or_assign(name, *pid);
  }
  return true;
}

// A member's row of any other process may be one that has just been released.
bool holder_lookup::may_be_unreachable(etf::atom const& node) const {
  return s_.opts.only_dials && !s_.nodes.is_known(node) &&
         base::host_of(node.text()) != base::host_of(s_.us.text());
}

void holder_lookup::gone(etf::atom const& member) {
  asked_.abandon(member);
  awaited_.erase(member);
}

std::optional<etf::pid> holder_lookup::holder_of(etf::view name) const {
  auto const found = holders_.empty() ? holders_.end() : holders_.find(name);
  return found != holders_.end() ? std::optional(found->second) : std::nullopt;
}

void holder_lookup::forget(etf::view name) {
  if (!holders_.empty()) holders_.erase(name);
}

} // namespace remora::global
