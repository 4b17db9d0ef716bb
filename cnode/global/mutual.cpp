#include "global/mutual.hpp"

#include <fmt/format.h>

namespace remora::global {

using etf::am;
using etf::make;

namespace {

constexpr auto calm = std::chrono::milliseconds(3000); // without trouble

} // namespace

void mutual::unsettled() { look_.unsettled(s_.now() + calm); }

void mutual::lost(etf::atom const& node) {
  look_.forget_difference(node);
  if (redialling_.contains(node)) return s_.emit(connect{node});
  look_.alike(node);
}

void mutual::connected(etf::atom const& node, bool up) {
  if (redialling_.erase(node) > 0 && !up) partitions_.not_reached(node);
}

void mutual::wake() {
  if (!look_.due(s_.now())) return;
  asked_.abandon();
  auto const doubted = joining_.doubted();
  if (doubted.empty()) return;
  if (s_.locks().global() != nullptr) return look_.again(s_.now()); // somebody joins
  for (auto const& node : doubted) asked_.ask(node, *make(am("get_known")));
}

bool mutual::heard(etf::view message) {
  auto const answer = asked_.take_answer(message);
  if (!answer) return false;
  auto nodes = answer->reply.list();
  if (!nodes) {
    s_.complain("an answer to get_known of another shape", answer->reply);
    return true;
  }
  bool knows_us = false;
  while (auto const item = nodes->next()) knows_us = knows_us || item->is_atom(s_.us.text());
  on_answer(answer->subject, knows_us);
  return true;
}

void mutual::on_answer(etf::atom const& node, bool knows_us) {
  if (!joining_.doubts(node)) return look_.forget_difference(node);
  bool const known = s_.nodes.is_known(node);
  // Neither knows the other, and the session that would mend it waits for its turn.
  bool const on_the_way = !knows_us && !known && joining_.has_session(node) && !joining_.is_out_of_step(node);
  if (on_the_way || (knows_us && known)) {
    look_.alike(node);
    return joining_.trust(node);
  }
  if (look_.is_fault(node, knows_us, s_.now()) && !rejoin_if_native(node)) redial(node);
}

void mutual::redial(etf::atom const& node) {
  s_.log(notice::level::warning,
         fmt::format("global: {} and this node disagree on whether they have joined; reconnecting them",
                     node.text()));
  redialling_.insert(node);
  partitions_.leave(node);
  s_.emit(disconnect{node});
}

} // namespace remora::global
