#include "hosts/vm_names.hpp"

#include "etf/builder.hpp"

#include <utility>

namespace remora::hosts {

vm_names::vm_names(hosts::gateway way, std::size_t requests_max, on_change changed, on_answer answered)
    : way_(std::move(way)), requests_max_(requests_max), changed_(std::move(changed)),
      answered_(std::move(answered)) {}

void vm_names::ask(global::request const& r) {
  using what = global::request::what;
  etf::builder b;
  b.tuple(3).atom("request").unsigned_integer(r.id);
  if (r.wanted == what::unregister_name) {
    b.tuple(2).atom("unregister").copy(*r.name);
  } else {
    b.tuple(4).atom(r.wanted == what::register_name ? "register" : "re_register");
    b.copy(*r.name).pid(r.pid).copy(*global::method_of(r.method.how));
  }
  if (pending_.size() >= requests_max_ || !way_.send(*b.take()))
    return answered_(r.id, {.said = global::outcome::what::busy});
  pending_.insert(r.id);
}

// The requests of a gateway that has ended may have been carried out or not. A caller that repeats one finds out.
void vm_names::hear(gateway::change const& c) {
  if (c.kind != gateway::change::what::attached && c.kind != gateway::change::what::detached) return;
  is_complete_ = false;
  for (auto const& e : table_) stale_.insert(e.name);
  for (auto const id : std::exchange(pending_, {})) answered_(id, {.said = global::outcome::what::busy});
}

void vm_names::put(etf::view name, std::optional<etf::pid> const& pid) {
  auto const normal = etf::normalised(name);
  stale_.erase(normal);
  auto const* const before = table_.find(*normal);
  if (!pid) {
    if (table_.erase(*normal)) changed_(*normal, nullptr);
  } else if (before == nullptr || before->pid != *pid) {
    table_.put({.name = normal, .pid = *pid, .method = global::method_of(global::policy::kind::random_exit)});
    changed_(*normal, &*pid);
  }
}

void vm_names::answer(std::uint64_t id, global::outcome const& o) {
  if (pending_.erase(id) > 0) answered_(id, o);
}

void vm_names::complete() {
  for (auto const& name : std::exchange(stale_, {})) put(*name, std::nullopt);
  is_complete_ = true;
}

} // namespace remora::hosts
