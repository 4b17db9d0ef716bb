#include "swim/absences.hpp"

#include <algorithm>
#include <array>
#include <utility>

namespace remora::swim {

namespace {
constexpr std::array<std::string_view, 4> condition_names{"running", "stopped", "crashed", "hangs"};
} // namespace

std::string_view name_of(condition c) { return condition_names.at(static_cast<std::size_t>(c)); }

std::optional<condition> find_condition(std::string_view name) {
  auto const* const found = std::ranges::find(condition_names, name);
  if (found == condition_names.end()) return std::nullopt;
  return static_cast<condition>(found - condition_names.begin());
}

std::vector<absences::effect> absences::handle(event const& e, base::time_point now) {
  now_ = now;
  std::visit([this](auto const& one) { on(one); }, e);
  if (records_.size() > records_max) forget_oldest();
  return std::exchange(effects_, {});
}

void absences::on(reported const& e) {
  auto const one = records_.try_emplace(e.node, record{.since = now_}).first;
  if (e.is == condition::running) one->second.is_vm = e.by != e.node;
  if (auto const companion = records_.find(e.by); companion != records_.end() && companion != one) {
    one->second.partner = e.by;
    companion->second.partner = e.node;
  }
  if (one->second.shown == condition::hangs && e.is == condition::running)
    effects_.emplace_back(absence{e.node, condition::running, true, now_});
  report(one, e.is);
}

// A VM that hangs can still be seen through other nodes, so only its companion ends a hang.
void absences::on(reached const& e) {
  bool const is_back = present_.try_emplace(e.node, now_).second;
  auto const one = records_.find(e.node);
  if (is_back && one != records_.end() && one->second.reported != condition::hangs)
    report(one, condition::running);
}

void absences::on(lost const& e) {
  if (present_.erase(e.node) == 0) return;
  auto const one = records_.try_emplace(e.node).first;
  one->second.lost_at = now_;
  one->second.has_closed = e.has_closed;
  if (one->second.shown == condition::running) one->second.since = now_;
  show(one);
  if (is_unexplained(one)) effects_.emplace_back(ask_epmd{e.node});
  // Without its companion, nobody would report that the VM has resumed.
  auto const vm = partner_of(one);
  if (vm != records_.end() && vm->second.reported == condition::hangs) report(vm, condition::running);
}

void absences::on(not_registered const& e) {
  auto const one = records_.find(e.node);
  if (!is_unexplained(one)) return;
  auto const partner = partner_of(one);
  bool const has_stopped = !one->second.is_vm && last_report(one->second.partner) == condition::stopped;
  report(one, has_stopped ? condition::stopped : condition::crashed);
  if (is_unexplained(partner)) effects_.emplace_back(ask_epmd{partner->first});
}

// A node that would report its end, closes its connection without a report, and has then left epmd, was
// killed. A VM is judged so only if its companion has ended, because that would otherwise report on it.
bool absences::is_unexplained(records::iterator one) {
  if (one == records_.end() || present_.contains(one->first)) return false;
  if (!one->second.has_closed || one->second.reported != condition::running) return false;
  auto const partner = partner_of(one);
  return !one->second.is_vm || (partner != records_.end() && partner->second.shown != condition::running);
}

absences::records::iterator absences::partner_of(records::iterator one) {
  return records_.find(one->second.partner);
}

// A companion takes every end for a crash unless the VM's report has reached it, so a stop outranks a crash.
void absences::report(records::iterator one, condition is) {
  if (one->second.reported != condition::stopped || is == condition::running) one->second.reported = is;
  show(one);
}

void absences::show(records::iterator one) {
  auto& [node, known] = *one;
  bool const has_effect = known.reported == condition::hangs || !present_.contains(node);
  auto const cause = has_effect ? known.reported : condition::running;
  if (std::exchange(known.shown, cause) == cause) return;
  known.since = now_;
  if (cause != condition::running) effects_.emplace_back(absence_of(*one));
}

absence absences::absence_of(records::value_type const& one) const {
  auto const& [node, known] = one;
  auto const vm = known.is_vm ? condition::running : last_report(known.partner);
  return {node, known.shown, known.is_vm, known.since, vm == condition::stopped || vm == condition::crashed};
}

void absences::forget_oldest() {
  auto const rank = [this](auto const& one) {
    return std::pair(present_.contains(one.first), one.second.since);
  };
  records_.erase(std::ranges::min_element(records_, {}, rank));
}

std::optional<absence> absences::find(std::string_view node) const {
  auto const one = records_.find(node);
  if (one == records_.end() || one->second.shown == condition::running) return std::nullopt;
  return absence_of(*one);
}

std::vector<absence> absences::all() const {
  std::vector<absence> out;
  for (auto const& one : records_)
    if (one.second.shown != condition::running) out.push_back(absence_of(one));
  return out;
}

std::optional<base::time_point> absences::reached_at(std::string_view node) const {
  auto const one = present_.find(node);
  return one != present_.end() ? std::optional(one->second) : std::nullopt;
}

std::optional<base::time_point> absences::lost_at(std::string_view node) const {
  auto const one = records_.find(node);
  return one != records_.end() && !present_.contains(node) ? std::optional(one->second.lost_at)
                                                           : std::nullopt;
}

condition absences::last_report(std::string_view node) const {
  auto const one = records_.find(node);
  return one != records_.end() ? one->second.reported : condition::running;
}

} // namespace remora::swim
