#include "global/names.hpp"

#include "base/random.hpp"

#include <iterator>

namespace remora::global {

// FNV-1a over all of it, then mixed: sums of these are hardly ever equal by chance.
std::uint64_t digest_of(etf::view name, etf::pid const& p) {
  std::uint64_t h = 14695981039346656037U;
  auto const mix = [&h](auto const& bytes) {
    for (auto const b : bytes) h = (h ^ static_cast<std::uint8_t>(b)) * 1099511628211U;
  };
  mix(base::as_text(name.bytes()));
  mix(p.node.text());
  for (auto const part : {p.id, p.serial, p.creation}) h = (h ^ part) * 1099511628211U;
  return base::mixed(h);
}

void names_table::put(entry e) {
  if (!etf::is_normal(*e.name)) e.name = etf::normalised(*e.name);
  digest_ += digest_of(*e.name, e.pid);
  if (auto const found = index_.find(base::as_text(e.name->bytes())); found != index_.end()) {
    auto& there = *found->second;
    digest_ -= digest_of(*there.name, there.pid);
    bool const moves = there.pid != e.pid;
    if (moves) {
      unlink(there);
      changed(there.name, e.pid);
    }
    e.name = there.name; // the key of index_ lies in it
    bytes_ = bytes_ - bytes_of(there) + bytes_of(e);
    static_cast<entry&>(there) = std::move(e);
    if (moves) link(there);
    return;
  }
  changed(e.name, e.pid);
  bytes_ += bytes_of(e);
  auto& fresh = entries_.emplace_back(linked{std::move(e)});
  link(fresh);
  index_.emplace(base::as_text(fresh.name->bytes()), std::prev(entries_.end()));
}

bool names_table::erase(etf::view name) {
  if (!etf::is_normal(name)) return erase(*etf::normalised(name));
  auto const found = index_.find(base::as_text(name.bytes()));
  if (found == index_.end()) return false;
  auto const at = found->second;
  digest_ -= digest_of(name, at->pid);
  changed(at->name, std::nullopt);
  unlink(*at);
  bytes_ -= bytes_of(*at);
  index_.erase(found);
  entries_.erase(at);
  return true;
}

std::vector<etf::term> names_table::of(etf::pid const& p) const {
  std::vector<etf::term> out;
  auto const found = by_pid_.find(p);
  if (found == by_pid_.end()) return out;
  for (auto const* e = found->second.first; e != nullptr; e = e->next) out.push_back(e->name);
  return out;
}

void names_table::link(linked& e) {
  auto& all = by_pid_[e.pid];
  e.previous = all.last;
  e.next = nullptr;
  (all.last != nullptr ? all.last->next : all.first) = &e;
  all.last = &e;
}

void names_table::unlink(linked& e) {
  auto const found = by_pid_.find(e.pid);
  auto& all = found->second;
  (e.previous != nullptr ? e.previous->next : all.first) = e.next;
  (e.next != nullptr ? e.next->previous : all.last) = e.previous;
  if (all.first == nullptr) by_pid_.erase(found);
}

} // namespace remora::global
