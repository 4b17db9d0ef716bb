#include "global/mesh.hpp"

#include <algorithm>
#include <utility>

namespace remora::global {

namespace {

constexpr base::duration compare_backoff_min =
    std::chrono::seconds(1); // Partition prevention is over by then.
constexpr base::duration compare_backoff_max = std::chrono::seconds(16);
constexpr int apart_version = 1;

} // namespace

// A comparison that is due is never postponed, or a cluster that keeps changing would never be compared.
void mesh::unsettled() {
  if (!s_.nodes.app() && !s_.discovery.running) return;
  backoff_ = compare_backoff_min;
  next_ = base::earliest(next_, s_.now() + backoff_);
}

void mesh::rejoined() {
  auto const app = s_.nodes.app();
  if (!app) return;
  has_rejoined_ = true;
  ask(*app);
}

void mesh::set_discovery(discovery_state now) {
  if (std::exchange(s_.discovery, now) != now) unsettled();
}

void mesh::keep_apart(etf::atom const& node) {
  remember_apart(node);
  s_.emit(send{role::registrar, etf::destination(native_name, node.text()),
               etf::make(etf::tup(etf::am("apart"), apart_version, s_.us)), false});
}

void mesh::remember_apart(etf::atom const& node) {
  if (apart_.size() >= s_.opts.limit.nodes_max) apart_.erase(apart_.begin());
  apart_.insert(node);
}

void mesh::wake() {
  if (!next_ || s_.now() < *next_) return;
  next_.reset();
  asked_.abandon();
  auto const app = s_.nodes.app();
  if (!app && !s_.discovery.running) return;
  next_ = s_.now() + backoff_;
  backoff_ = std::min(2 * backoff_, compare_backoff_max);
  if (s_.app_hangs) return; // This node cannot dial meanwhile.
  if (app) ask(*app);
  if (!s_.discovery.running) return;
  if (auto const member = any_member()) ask(*member);
}

void mesh::ask(etf::atom const& node) { asked_.ask(node, *etf::make(etf::am("get_known"))); }

std::optional<etf::atom> mesh::any_member() {
  std::vector<etf::atom> members;
  for (auto const& [node, version] : s_.nodes.known())
    if (s_.nodes.is_up(node) && !s_.nodes.is_app(node)) members.push_back(node);
  if (members.empty()) return std::nullopt;
  return members[s_.random.below(members.size())];
}

bool mesh::heard(etf::view message) {
  if (auto const apart = message.tuple<3>(); apart && (*apart)[0].is_atom("apart")) {
    if (!s_.speaker().empty()) remember_apart(s_.speaker());
    return true;
  }
  auto const answer = asked_.take_answer(message);
  if (!answer) return false;
  std::set<etf::atom> members;
  for (auto list = answer->reply.list(); list && members.size() < s_.opts.limit.nodes_max;) {
    auto const item = list->next();
    if (!item) break;
    if (auto const name = item->atom_text()) members.emplace(*name);
  }
  // Otherwise it is in another partition, which joining will merge, or it does not use `global` at all.
  if (members.erase(s_.us) > 0) compare(answer->subject, members);
  return true;
}

void mesh::compare(etf::atom const& with, std::set<etf::atom> const& members) {
  absences missing;
  for (auto const& node : members) {
    if (s_.nodes.is_up(node) || apart_.contains(node) || !node.names_a_node()) continue;
    auto const before = missing_here_.find(node);
    missing.emplace(node, before == missing_here_.end() ? 1 : before->second + 1);
    s_.emit(connect{.node = node, .for_mesh = true});
  }
  if (!s_.nodes.is_app(with)) return;
  missing_here_ = std::move(missing);
  compare_app(with, members);
}

void mesh::compare_app(etf::atom const& app, std::set<etf::atom> const& members) {
  bool const connects =
      std::exchange(has_rejoined_, false) || (s_.discovery.running && s_.discovery.connects_app);
  absences missing;
  for (auto const& [node, version] : s_.nodes.known()) {
    if (node == app || members.contains(node) || !s_.nodes.is_up(node) || apart_.contains(node)) continue;
    auto const before = missing_in_app_.find(node);
    missing.emplace(node, before == missing_in_app_.end() ? 1 : before->second + 1);
    if (connects) s_.emit(connect_app{app, node});
  }
  missing_in_app_ = std::move(missing);
}

std::vector<missing_link> mesh::missing() const {
  std::vector<missing_link> out;
  auto const app = s_.nodes.app();
  if (!app) return out;
  for (auto const& [node, times] : missing_here_)
    if (times > 1 && !s_.nodes.is_up(node)) out.push_back({s_.us, node});
  for (auto const& [node, times] : missing_in_app_)
    if (times > 1 && s_.nodes.is_up(node)) out.push_back({*app, node});
  return out;
}

} // namespace remora::global
