#include "global/verdict.hpp"

#include <algorithm>

namespace remora::global {

namespace {

bool kills(std::optional<policy::kind> how) {
  return how == policy::kind::random_exit || how == policy::kind::kill_both;
}

// A VM can run any resolver, and a native node only resolves by joining another one.
bool decides(witnessed const& ours, witnessed const& theirs) {
  if (ours.kind == theirs.kind) return ours.row.pid.node < theirs.row.pid.node;
  return ours.kind == holder_kind::vm;
}

} // namespace

name_verdict judge(std::vector<witnessed> const& claims,
                   std::function<bool(etf::atom const&)> const& is_local) {
  using row = name_verdict::row;
  std::vector<witnessed const*> held;
  std::vector<witnessed const*> displaced;
  for (auto const& c : claims) (c.how == standing::held ? held : displaced).push_back(&c);
  auto const is_ours = [&](witnessed const* c) { return is_local(c->row.pid.node); };

  if (held.size() == 1) {
    std::erase_if(displaced, std::not_fn(is_ours));
    return {.change = row::set, .winner = held.front(), .losers = displaced};
  }
  if (held.empty()) {
    auto const first = std::ranges::min_element(displaced, {}, [](auto const* c) { return c->row.pid.node; });
    if (first != displaced.end() && is_ours(*first)) return {.change = row::set, .winner = *first};
    // Removing a row is a write, which would end a claim of this side.
    return {.change = std::ranges::any_of(displaced, is_ours) ? row::keep : row::remove_unless_claimed};
  }
  for (auto const* const ours : held)
    for (auto const* const theirs : held)
      if (ours != theirs && is_ours(ours) && decides(*ours, *theirs)) return {.ours = ours, .theirs = theirs};
  return {};
}

verdict penalty(claim const& loser, claim const& winner) {
  auto const how = kind_of(*loser.row.method);
  bool const is_unapplied = loser.how == standing::dropped;
  verdict v;
  // The conflict may have been resolved by the winner's method.
  if (kills(how) && (is_unapplied || kills(kind_of(*winner.row.method))))
    v.killed.push_back(loser.row.pid);
  else if (is_unapplied && how == policy::kind::notify_all)
    v.told.push_back({loser.row.pid,
                      etf::make(etf::tup(etf::am("global_name_conflict"), loser.row.name, winner.row.pid))});
  else if (is_unapplied && how)
    v = kept(*loser.row.name, winner.row.pid, loser.row.pid);
  return v;
}

} // namespace remora::global
