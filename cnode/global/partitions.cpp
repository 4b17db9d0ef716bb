#include "global/partitions.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::global {

using etf::am;
using etf::make;
using etf::tup;

namespace {
constexpr auto remembered_for = std::chrono::hours(1);          // lost_conn_info_cleanup_time
constexpr auto noticed_within = std::chrono::milliseconds(100); // by all, when a node ends
constexpr auto same_end =
    std::chrono::seconds(1); // what is said of a node so soon after it was lost is about that
constexpr auto reports_last =
    std::chrono::seconds(10); // So long a large cluster may go on reporting one loss.
constexpr unsigned creation_bits = 32;
constexpr std::uint64_t extension_max = std::uint64_t{1} << 27U; // the whole stays below 2^59
} // namespace

partitions::partitions(state& s)
    : s_(s), incarnation_((s.random.below(extension_max) << creation_bits) + s.creation),
      seen_(remembered_for, s.opts.limit.lost_max), gone_(same_end, s.opts.limit.lost_max),
      told_(reports_last, s.opts.limit.lost_max) {}

void partitions::forget_told(etf::atom const& node) {
  if (told_.find(node) != nullptr) told_.put(node, false, s_.now());
}

void partitions::connected(etf::atom const& node) {
  connected_at_.insert_or_assign(node, s_.now());
  forget_told(node);
}

bool partitions::stays_with_its_vm(key const& loss) const {
  auto const vm = s_.nodes.vm_of(loss.second);
  return vm && *vm != loss.first && s_.nodes.is_known(*vm) && !has_lost(loss.first, *vm);
}

std::optional<partitions::doubt> partitions::drop(etf::atom const& node) {
  gone_.put({s_.us, node}, true, s_.now());
  bool const expected = s_.nodes.take_expected_loss(node);
  forget(node);
  if (expected || !on() || s_.nodes.has_had_app() || s_.opts.only_dials) return std::nullopt;
  return doubt{
      {s_.us, node}, s_.now(), make(tup(am("lost_connection"), s_.us, incarnation_, ++operation_, node))};
}

void partitions::lost(etf::atom const& node) {
  connected_at_.erase(node);
  if (auto said = drop(node)) doubts_.push_back(std::move(*said));
}

void partitions::not_reached(etf::atom const& node) {
  unaware of;
  forget_told(node); // The others have it again.
  auto const said = drop(node);
  if (said && !s_.app_hangs) settle(*said, of); // Otherwise it failed because this node cannot dial.
}

bool partitions::connected_after(etf::atom const& node, base::time_point time) const {
  auto const found = connected_at_.find(node);
  return found != connected_at_.end() && found->second > time;
}

void partitions::on_lost_connection(etf::view message) {
  auto const m = message.tuple<5>();
  auto const operation = m ? (*m)[3].integer() : std::nullopt;
  if (!m || !operation || !(*m)[1].is_atom() || !(*m)[2].integer() || !(*m)[4].is_atom())
    return s_.complain("a lost_connection message of another shape", message);
  key const pair{etf::atom(*(*m)[1].atom_text()), etf::atom(*(*m)[4].atom_text())};
  if (!on() || (s_.opts.only_dials && pair.second == s_.us)) return;
  gone_.put({s_.speaker(), pair.second}, true, s_.now()); // who tells others of it has dropped it before
  if (s_.nodes.is_up(s_.speaker()) && !s_.potentially_known(s_.speaker())) return;
  auto const is_newcomer = [&](etf::atom const& node) {
    return s_.nodes.pending().contains(node) && !s_.nodes.is_known(node);
  };
  bool const is_about_member = pair.second == s_.us || s_.nodes.is_known(pair.second);
  if (is_about_member && (is_newcomer(s_.speaker()) || is_newcomer(pair.first))) return;
  if (auto const* const before = seen_.find(pair);
      before != nullptr && *before->incarnation == (*m)[2] && *operation <= before->operation)
    return;
  seen_.put(pair, report{etf::term((*m)[2]), *operation}, s_.now());
  doubts_.push_back({pair, s_.now(), etf::term(message), is_joined(node_to_drop(pair))});
  if (doubts_.size() <= s_.opts.limit.lost_max) return;
  unaware none;
  settle(none);
}

bool partitions::is_reported(etf::atom const& node) const {
  return std::ranges::any_of(doubts_,
                             [&](doubt const& d) { return d.was_joined && node_to_drop(d.pair) == node; });
}

std::vector<etf::atom> partitions::who_has(etf::atom const& lost) const {
  std::vector<etf::atom> out;
  auto const add = [&](nodes_table::versions const& nodes) {
    for (auto const& [node, version] : nodes)
      if (version >= pop_version && !has_lost(node, lost)) out.push_back(node);
  };
  add(s_.nodes.known());
  add(s_.nodes.pending());
  return out;
}

bool partitions::is_redundant(doubt const& d) const {
  auto const& lost = d.pair.second;
  if (lost == s_.us || s_.nodes.is_up(lost)) return false;
  auto const is_of_another = [&](doubt const& other) {
    return other.pair.second == lost && other.pair.first != s_.us;
  };
  auto const* const told = told_.find(lost);
  return (told != nullptr && *told) || (d.pair.first == s_.us && std::ranges::any_of(doubts_, is_of_another));
}

void partitions::settle(unaware& of) {
  auto const d = std::move(doubts_.front());
  doubts_.pop_front();
  settle(d, of);
}

void partitions::settle(doubt const& d, unaware& of) {
  auto const& by = d.pair.first;
  auto const& lost = d.pair.second;
  auto const& removed = node_to_drop(d.pair);
  // A node that has joined again can lose its next connection at once, and the partitions would then overlap.
  bool const is_current = d.was_joined && is_joined(removed) && !connected_after(removed, d.since);
  if (!is_current && has_lost(s_.us, lost) && s_.potentially_known(lost)) return; // it is back
  if (stays_with_its_vm(d.pair) || s_.nodes.only_dials(lost)) return;
  if (!is_redundant(d)) {
    auto const [found, first] = of.try_emplace(lost);
    if (first) found->second = who_has(lost);
    for (auto const& node : found->second)
      if (node != by && !connected_after(node, d.since)) s_.send_plain(node, d.message);
    // One such message has a node drop who was lost. Who was lost itself has to drop each that has lost it.
    std::erase_if(found->second, [&](etf::atom const& node) { return node != lost; });
    if (lost != s_.us && !s_.nodes.is_up(lost)) told_.put(lost, true, s_.now());
  }
  // A companion that left its VM because another node had lost that VM would leave the VM alone, and itself with
  // the others: it leaves the other node, as the VM does.
  if (by == s_.us || (is_ours(by) && is_ours(lost))) return;
  if (is_current || !has_lost(s_.us, removed)) request_part(removed);
}

void partitions::request_part(etf::atom const& removed) {
  if (!s_.potentially_known(removed)) return;
  leave(removed);
  s_.log(notice::level::warning,
         fmt::format("global: requested disconnect from {} in order to prevent overlapping partitions",
                     removed.text()));
}

void partitions::part(etf::atom const& node) {
  if (s_.potentially_known(node)) leave(node);
}

// Both ends know that it is meant, and report no loss. (Of a node that an introduction has yet to reach
// nothing will be lost: what is said of its next connection is not meant.)
void partitions::leave(etf::atom const& node) {
  s_.send_plain(node, make(tup(am("remove_connection"), s_.us)));
  if (s_.nodes.is_up(node)) s_.nodes.expect_loss(node);
  forget(node);
  s_.unsettle(); // It ignores the request if it does not know us, and the connection stays.
}

void partitions::on_remove_connection(etf::atom const& node) {
  s_.log(notice::level::warning,
         fmt::format("global: disconnected {} in order to prevent overlapping partitions", node.text()));
  s_.nodes.expect_loss(node);
  forget(node);
  s_.emit(disconnect{node});
}

std::optional<base::time_point> partitions::next_deadline() const {
  auto const when =
      base::earliest(base::earliest(seen_.next_deadline(), gone_.next_deadline()), told_.next_deadline());
  return doubts_.empty() ? when : base::earliest(when, doubts_.front().since + noticed_within);
}

void partitions::wake() {
  unaware of;
  while (!doubts_.empty() && doubts_.front().since + noticed_within <= s_.now()) settle(of);
  seen_.lapse(s_.now());
  gone_.lapse(s_.now());
  told_.lapse(s_.now());
}

} // namespace remora::global
