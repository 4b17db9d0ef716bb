#include "global/hidden_mesh.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

namespace remora::global {

namespace {

constexpr base::duration redial_min = std::chrono::milliseconds(100);
constexpr unsigned redial_doublings_max = 5; // The longest pause is 3.2 s.
constexpr unsigned failures_until_missing =
    5; // A companion that restarts is back before that many attempts have failed.

} // namespace

void hidden_mesh::vm_sees(std::string const& node, vm_peer peer, base::time_point now, bool at_once) {
  if (auto const before = peers_.find(node); before != peers_.end() && before->second == peer) return;
  vm_lost(node);
  auto const& remora = peers_.emplace(node, std::move(peer)).first->second.remora;
  if (remora.empty() || remora == own_name_) return;
  wanted_.insert(remora);
  schedule(remora, now, at_once || remora == node);
}

void hidden_mesh::vm_lost(std::string const& node) {
  auto const gone = peers_.extract(node);
  if (gone.empty()) return;
  auto const& remora = gone.mapped().remora;
  if (auto const one = wanted_.find(remora); one != wanted_.end()) wanted_.erase(one);
  if (!wants(remora)) attempts_.erase(remora);
}

void hidden_mesh::connected(std::string const& node) {
  connected_.insert(node);
  attempts_.erase(node);
}

// The pause keeps a peer that closes every connection from being dialled in a loop.
void hidden_mesh::disconnected(std::string const& node, base::time_point now) {
  connected_.erase(node);
  if (wants(node)) attempts_.try_emplace(node, attempt{.due = now + redial_min});
}

void hidden_mesh::dial_failed(std::string const& node, base::time_point now) {
  auto const found = attempts_.find(node);
  if (found == attempts_.end() || found->second.due) return;
  auto& [due, failures] = found->second;
  due = now + redial_min * (1U << std::min(failures++, redial_doublings_max));
}

void hidden_mesh::schedule(std::string const& node, base::time_point now, bool at_once) {
  if (connected_.contains(node)) return;
  attempts_.try_emplace(node, attempt{.due = at_once || own_name_ < node ? now : now + redial_min});
}

std::vector<std::string> hidden_mesh::take_due_dials(base::time_point now) {
  std::vector<std::string> out;
  for (auto& [node, one] : attempts_)
    if (one.due && *one.due <= now) {
      one.due.reset();
      out.push_back(node);
    }
  return out;
}

std::optional<base::time_point> hidden_mesh::next_deadline() const {
  std::optional<base::time_point> next;
  for (auto const& [node, one] : attempts_) next = base::earliest(next, one.due);
  return next;
}

std::vector<std::string> hidden_mesh::untried() const {
  std::vector<std::string> out;
  for (auto const& [node, one] : attempts_)
    if (one.failures == 0) out.push_back(node);
  return out;
}

std::vector<std::string> hidden_mesh::missing() const {
  std::vector<std::string> out;
  for (auto const& [node, one] : attempts_)
    if (one.failures >= failures_until_missing) out.push_back(node);
  return out;
}

} // namespace remora::global
