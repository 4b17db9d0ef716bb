#include "global/hidden_mesh.hpp"

#include <chrono>
#include <utility>

namespace remora::global {

namespace {
constexpr base::duration companion_restart_time = std::chrono::milliseconds(1'500);
} // namespace

void hidden_mesh::vm_sees(std::string const& node, vm_peer peer) {
  vm_lost(node);
  auto const& remora = peers_.emplace(node, std::move(peer)).first->second.remora;
  if (!remora.empty() && remora != own_name_) wanted_.insert(remora);
}

void hidden_mesh::vm_lost(std::string const& node) {
  auto const gone = peers_.extract(node);
  if (gone.empty()) return;
  auto const& remora = gone.mapped().remora;
  if (auto const one = wanted_.find(remora); one != wanted_.end()) wanted_.erase(one);
  if (!wants(remora)) failed_.erase(remora);
}

void hidden_mesh::connected(std::string const& node) {
  connected_.insert(node);
  failed_.erase(node);
}

void hidden_mesh::dial_failed(std::string const& node, base::time_point now) {
  if (wants(node) && !connected_.contains(node)) failed_.try_emplace(node, now);
}

std::vector<std::string> hidden_mesh::untried() const {
  std::vector<std::string> out;
  for (auto const& node : wanted_)
    if (!connected_.contains(node) && !failed_.contains(node)) out.push_back(node);
  return out;
}

std::vector<std::string> hidden_mesh::missing(base::time_point now) const {
  std::vector<std::string> out;
  for (auto const& [node, since] : failed_)
    if (now - since >= companion_restart_time) out.push_back(node);
  return out;
}

} // namespace remora::global
