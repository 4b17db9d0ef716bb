// {condition, Node, running | stopped | crashed | hangs}    ok, as a cast (hosts/absences.hpp)
#include "door/answers.hpp"
#include "door/topics.hpp"

namespace remora::door {

void install_absences(router& requests, hosts::absences const& absences) {
  requests.on("condition", 3, [absences](node::self me, ticket const&, etf::view request) -> answer {
    auto const node = request.element(1)->atom_text();
    auto const is = swim::find_condition(request.element(2)->atom_text().value_or(""));
    if (!node || !etf::is_node_text(*node) || !is) return error("badarg");
    absences.hear(std::string(me.speaker().text()), std::string(*node), *is);
    return ok();
  });
}

} // namespace remora::door
