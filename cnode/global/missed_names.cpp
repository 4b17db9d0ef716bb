#include "global/missed_names.hpp"

namespace remora::global {

namespace {

constexpr auto recovery_time = std::chrono::seconds(30); // Native nodes have compared their names by then.

// The width of a row of `global_names` differs between OTP releases, but its start does not.
std::optional<entry> entry_of_lookup(etf::view result) {
  auto rows = result.list();
  auto const row = rows ? rows->next() : std::nullopt;
  if (!row || row->arity().value_or(0) < 3) return std::nullopt;
  auto const pid = row->element(1)->as_pid();
  if (!pid) return std::nullopt;
  return entry{.name = etf::term(*row->element(0)), .pid = *pid, .method = etf::term(*row->element(2))};
}

} // namespace

void missed_names::unsettled() {
  if (has_lost_member_) possible_until_ = s_.now() + recovery_time;
}

etf::term missed_names::request(std::vector<etf::term> const& names) const {
  etf::builder lookup;
  lookup.export_fun("ets", "lookup", 2);
  std::vector const tables(names.size(), etf::atom("global_names"));
  return rpc_request("lists", "zipwith", lookup.take(), tables, names);
}

void missed_names::restore(etf::atom const& member, etf::view reply) {
  auto results = reply.list();
  if (!results) return;
  while (auto const result = results->next()) {
    auto found = entry_of_lookup(*result);
    if (found && found->pid.node == member && s_.names().find(*found->name) == nullptr)
      s_.insert(std::move(*found), {.caller = &s_.pid(role::registrar)});
  }
}

} // namespace remora::global
