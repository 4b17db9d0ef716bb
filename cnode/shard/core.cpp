#include "shard/core.hpp"

#include "base/overload.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace remora::shard {

core::core(std::string node, std::uint64_t seed) : node_(std::move(node)), random_(seed) {}

void core::handle(event const& e, base::time_point now, effects& out) {
  now_ = now;
  std::visit([&](auto const& what) { on(what, out); }, e);
}

void core::on(tick const&, effects& out) {
  for (auto& [kind, state] : kinds_)
    if (auto const due = deadline_of(state); due && *due <= now_) reconcile(kind, state, out);
  std::erase_if(kinds_, [](auto const& one) { return one.second.table.empty() && !one.second.holder; });
}

// ---- the election

// The new leader has ignored this node's messages if it did not know their kind when it connected.
void core::on(leader_changed const& e, effects& out) {
  has_election_ = true;
  leader_ = e;
  led_since_ = now_;
  for (auto& [kind, state] : kinds_) {
    if (state.holder && !e.node.empty() && e.node != node_) state.holder->repeat_catching_up(e.node, out);
    state.planner.reset();
    state.has_changed = true;
  }
}

void core::on(election_stopped const&, effects& out) {
  on(leader_changed{}, out);
  has_election_ = false;
  for (auto& [kind, state] : kinds_) {
    state.table = {};
    if (state.holder) state.holder->election_stopped(out);
  }
}

void core::on(alone_changed const& e, effects&) {
  is_alone_ = e.is_alone;
  for (auto& [kind, state] : kinds_) {
    if (!state.holder) continue;
    state.holder->await_vm(e.is_alone);
    state.holder->prolong(now_ + e.name_lease);
  }
}

void core::on(name_led const& e, effects&) {
  auto const name = parse_name(e.name);
  if (!name) return;
  auto& state = kinds_[name->kind];
  state.table.update(*name, {e.node, e.token});
  state.has_changed = true;
}

void core::on(name_held const& e, effects& out) {
  auto const name = parse_name(e.name);
  if (auto* const own = name ? change_holder(name->kind) : nullptr) own->held(*name, e.token, out);
}

void core::on(campaign_failed const& e, effects& out) {
  auto const name = parse_name(e.name);
  if (auto* const own = name ? change_holder(name->kind) : nullptr) own->campaign_failed(*name, out);
}

void core::on(asked_back const& e, effects& out) {
  auto const name = parse_name(e.name);
  if (auto* const own = name ? change_holder(name->kind) : nullptr) own->withdraw_host(out);
}

// ---- peers

void core::on(peer_up const& e, effects& out) {
  for (auto& [kind, state] : kinds_)
    if (state.holder) state.holder->peer_came(e.node, now_, out);
}

void core::on(peer_down const& e, effects&) {
  for (auto& [kind, state] : kinds_) state.table.set_catching_up(e.node, false);
}

void core::on(message const& e, effects& out) {
  auto const body = wire::read(e.bytes);
  if (!body) return;
  auto const found = kinds_.find(std::visit([](auto const& m) { return m.kind; }, *body));
  if (found == kinds_.end()) return;
  auto& state = found->second;
  bool const is_from_leader = e.node == leader_.node;
  std::visit(base::overload{[&](wire::census const& m) { state.table.set_entities(e.node, m.entities); },
                            [&](wire::starts const& m) {
                              if (state.table.is_on_trial(e.node) != m.record.is_on_trial)
                                state.has_changed = true;
                              state.table.set_starts(e.node, m.record);
                            },
                            [&](wire::catching_up const& m) {
                              state.table.set_catching_up(e.node, m.is_pending);
                              state.has_changed = true;
                            },
                            [&](wire::deploy const& m) {
                              state.rollout.adopt(m.first_new_token, std::chrono::milliseconds(m.left_ms),
                                                  now_);
                            },
                            [&](wire::assignment const& m) {
                              if (auto* const own = is_from_leader ? change_holder(m.kind) : nullptr)
                                own->assigned(m, now_, out);
                            }},
             *body);
}

// ---- the VM

void core::on(report const& e, effects& out) {
  if (auto refusal = find_refusal(e)) {
    out.emplace_back(answer{.view = view{.problem = std::move(*refusal), .is_refused = true}});
    return;
  }
  auto& state = kinds_[e.kind];
  if (state.holder && !state.holder->is_for(e)) {
    if (state.holder->has_shards()) {
      state.holder->await_vm(false);
      out.emplace_back(
          answer{.view = view{.problem = "the leases of an earlier start have not run out yet"}});
      return;
    }
    end_holder(state, out);
  }
  if (!state.holder) state.holder.emplace(e, (random_.next() >> 16U) + 1);
  auto const effects_before = out.size();
  state.holder->await_vm(is_alone_);
  state.holder->reported(e, state.table, now_, out);
  // An idle report changes nothing, and must not cost a pass over the table.
  if (state.has_changed || out.size() > effects_before || !state.holder->is_current(e))
    reconcile(e.kind, state, out);
  out.emplace_back(state.holder->answer(e));
}

std::optional<std::string> core::find_refusal(report const& r) const {
  if (r.kind.empty() || r.kind.size() > kind_bytes_max)
    return fmt::format("the name must have 1 to {} bytes", kind_bytes_max);
  if (r.count == 0 || r.count > count_max) return fmt::format("there must be 1 to {} shards", count_max);
  if (r.hosts && (r.vm.size() > vm_bytes_max || r.vm.find('/') != std::string::npos))
    return fmt::format("the node name of a host may have {} bytes, and no slash", vm_bytes_max);
  auto const used =
      std::ranges::count_if(kinds_, [](auto const& one) { return one.second.holder.has_value(); });
  if (!is_used(r.kind) && std::cmp_greater_equal(used, kinds_max))
    return fmt::format("a VM may use {} kinds of entities", kinds_max);
  auto const known = kinds_.find(r.kind);
  bool const is_new = known == kinds_.end() || (known->second.table.empty() && !known->second.holder);
  if (r.hosts && is_new && names_in_use() + r.count + 1 > names_max)
    return fmt::format("its {} shards do not fit into the cluster's {} named elections beside the shards and "
                       "hosts of the other entities; use fewer shards",
                       r.count, names_max);
  return std::nullopt;
}

std::size_t core::names_in_use() const {
  std::size_t names = 0;
  for (auto const& [kind, state] : kinds_) {
    auto const own = state.holder ? state.holder->count() + std::size_t{1} : 0;
    names += std::max(own, state.table.count() + state.table.hosts().size());
  }
  return names;
}

void core::on(vm_ended const&, effects& out) {
  for (auto& [kind, state] : kinds_) end_holder(state, out);
}

void core::on(losses_reported const& e, effects&) {
  if (is_used(e.kind)) kinds_.at(e.kind).losses = e.losses;
}

void core::on(starts_reported const& e, effects&) {
  if (auto* const own = change_holder(e.kind)) own->reported(e, now_);
}

void core::end_holder(kind_state& state, effects& out) {
  if (state.holder) state.holder->release_all(out);
  state.holder.reset();
  state.has_changed = true;
}

holder* core::change_holder(std::string const& kind) {
  if (!is_used(kind)) return nullptr;
  auto& state = kinds_.at(kind);
  state.has_changed = true;
  return &*state.holder;
}

// ---- comparing wanted with actual state

void core::reconcile(std::string const& kind, kind_state& state, effects& out) {
  if (state.holder && state.holder->has_expired(now_)) end_holder(state, out);
  state.has_changed = false;
  state.table.settle();
  state.moves.observe(state.table.routes(), now_);
  state.moves.flush_if_due(kind, now_, out);
  if (state.holder) state.table.set_starts(node_, state.holder->starts());
  state.table.set_catching_up(node_, state.holder && state.holder->is_catching_up());
  follow_rollout(kind, state, out);
  if (leader_.node == node_) plan(kind, state, out);
  if (!state.holder) return;
  state.holder->reconcile(state.table, find_obstacle(), now_, out);
  if (state.table.is_on_trial(node_) && !state.holder->starts().is_on_trial) state.has_changed = true;
}

void core::follow_rollout(std::string const& kind, kind_state& state, effects& out) {
  bool const leads = leader_.node == node_;
  if (!state.rollout.observe(state.table, node_, leads, now_) || !leads) return;
  if (auto const deploy = state.rollout.current(now_)) {
    auto const left_ms = static_cast<std::uint32_t>((deploy->ends - now_) / std::chrono::milliseconds(1));
    out.emplace_back(send{{}, wire::write(wire::deploy{kind, deploy->first_new_token, left_ms})});
  }
}

void core::plan(std::string const& kind, kind_state& state, effects& out) {
  if (!state.planner) state.planner.emplace(kind, leader_.expected_hosts, led_since_ + leader_.name_lease);
  for (auto const& [node, assignment] : state.planner->plan(state.table, now_, state.rollout.current(now_))) {
    if (node != node_)
      out.emplace_back(send{node, wire::write(assignment)});
    else if (state.holder)
      state.holder->assigned(assignment, now_, out);
  }
}

obstacle core::find_obstacle() const {
  if (!has_election_)
    return {"no election is configured; give remora an arbiter, such as election => #{cluster_size => 3} "
            "(Gleam: remora.with_cluster_size(3))"};
  if (leader_.node.empty())
    return {.text = fmt::format("there is no leader; see `remora doctor {}`", node_), .lacks_leader = true};
  return {};
}

// ---- queries

std::optional<base::time_point> core::deadline_of(kind_state const& state) const {
  if (state.has_changed) return now_;
  auto const planned = base::earliest(state.moves.next_deadline(),
                                      state.planner ? state.planner->next_deadline() : std::nullopt);
  return state.holder ? base::earliest(planned, state.holder->next_deadline()) : planned;
}

std::optional<base::time_point> core::next_deadline() const {
  std::optional<base::time_point> first;
  for (auto const& [kind, state] : kinds_) first = base::earliest(first, deadline_of(state));
  return first;
}

bool core::is_used(std::string const& kind) const {
  auto const found = kinds_.find(kind);
  return found != kinds_.end() && found->second.holder;
}

std::vector<lease> core::leased(std::string const& kind) const {
  return is_used(kind) ? kinds_.at(kind).holder->leased() : std::vector<lease>();
}

std::vector<route> core::routes(std::string const& kind) const {
  return kinds_.contains(kind) ? kinds_.at(kind).table.routes() : std::vector<route>();
}

std::vector<kind_status> core::status(base::time_point now) const {
  std::vector<kind_status> all;
  for (auto const& [kind, state] : kinds_) {
    auto& one = all.emplace_back(state.table.status());
    one.kind = kind;
    one.losses = state.losses;
    if (state.holder) state.holder->complete(one, now);
  }
  return all;
}

} // namespace remora::shard
