#include "global/comparing.hpp"

#include <fmt/format.h>

namespace remora::global {

using etf::am;
using etf::make;
using etf::tup;

namespace {

constexpr int version = 1;
constexpr std::uint64_t calm_ms = 2000; // without trouble, and up to a half more: not all nodes at once

} // namespace

void comparing::unsettled() {
  look_.unsettled(s_.now() + std::chrono::milliseconds(calm_ms + s_.random.below(calm_ms / 2)));
}

void comparing::lost(etf::atom const& node) { look_.alike(node); }

void comparing::wake() {
  if (!look_.due(s_.now())) return;
  if (busy() || s_.locks().global() != nullptr) return look_.again(s_.now());
  // The first time all that we know; then those that differed.
  if (look_.differences().empty())
    for (auto const& [node, v] : s_.nodes.known()) compare(node);
  else
    for (auto const& [node, d] : look_.differences()) compare(node);
}

void comparing::compare(etf::atom const& node) {
  if (!s_.nodes.is_up(node)) return;
  s_.emit(send{role::registrar, etf::destination(comparing_name, node.text()),
               make(tup(am("compare"), version, s_.us, s_.names().digest())), false});
}

bool comparing::heard(etf::view message) {
  auto const arity = message.arity();
  auto const tag = arity && *arity >= 3 ? message.element(0)->atom_text() : std::nullopt;
  if (!tag || (*tag != "compare" && *tag != "compared" && *tag != "rejoin")) return false;
  auto const name = message.element(2)->atom_text();
  if (message.element(1)->integer() != version || !name || !s_.nodes.is_up(etf::atom(*name))) return true;
  etf::atom const node(*name);
  if (node != s_.speaker()) return true; // it would speak for another
  if (*tag == "compare" && *arity == 4) {
    s_.emit(send{role::registrar, etf::destination(comparing_name, node.text()),
                 make(tup(am("compared"), version, s_.us, s_.nodes.is_known(node), s_.names().digest())),
                 false});
  } else if (*tag == "compared" && *arity == 5) {
    auto const knows_us = message.element(3)->boolean();
    auto const theirs = message.element(4)->unsigned_integer();
    if (knows_us && theirs) on_compared(node, *knows_us, *theirs);
  } else if (*tag == "rejoin") {
    anew(node, false);
  }
  return true;
}

void comparing::on_compared(etf::atom const& node, bool knows_us, std::uint64_t theirs) {
  difference const now{knows_us, theirs, s_.names().digest()};
  if (!s_.nodes.is_known(node) || (knows_us && theirs == now.ours)) return look_.alike(node);
  if (!look_.is_fault(node, now, s_.now())) return;
  s_.log(notice::level::warning,
         fmt::format("global: {} and this node {}; they are rejoining", node.text(),
                     knows_us ? "have different names" : "are not known to each other"));
  look_.forget_differences(); // one node at a time, for its names may be all that is missing
  s_.emit(send{role::registrar, etf::destination(comparing_name, node.text()),
               make(tup(am("rejoin"), version, s_.us)), false});
  anew(node, true);
}

} // namespace remora::global
