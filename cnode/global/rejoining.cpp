#include "global/rejoining.hpp"

#include <fmt/format.h>

namespace remora::global {

namespace {
constexpr int rejoin_version = 1;
}

void rejoining::begin(etf::atom const& node) {
  if (!s_.nodes.is_up(node)) return;
  s_.log(notice::level::warning,
         fmt::format("global: {} and this node disagree; they are rejoining", node.text()));
  s_.emit(send{role::registrar, etf::destination(native_name, node.text()),
               etf::make(etf::tup(etf::am("rejoin"), rejoin_version, s_.us)), false});
  anew(node, true);
}

bool rejoining::heard(etf::view message) {
  auto const part = [&](std::uint32_t index) { return message.element(index).value_or(message); };
  if (!part(0).is_atom("rejoin")) return false;
  auto const node = s_.speaker();
  if (part(1).integer() == rejoin_version && part(2).is_atom(node.text()) && s_.nodes.is_up(node))
    anew(node, false);
  return true;
}

} // namespace remora::global
