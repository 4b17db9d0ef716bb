// The VM's part in the expulsion of dead members (erl/src/global/remora_expulsion.erl):
//
//   {vm_joins, [Node], IsJoining}   ok. The VM's `global` has begun to join these nodes; it repeats that while they wait.
//                                   IsJoining is `true` while its first joins are under way, or may be about to begin,
//                                   `joined` after them, and `false` while it has joined no node but its companion
//   {expel, Node}                   true: this node has disconnected it, and the VM should. false: it stays
//
// Other VMs ask the same with remora_expulsion:expel/1. That includes the hung VM's own companion, which would otherwise
// keep its lock of `global`, introduce it to newcomers, and pass on its stale reports when it resumes.
#include "door/answers.hpp"
#include "door/topics.hpp"

#include <string>
#include <utility>
#include <vector>

namespace remora::door {

namespace {

shard::joins::stage read_join_stage(etf::view v) {
  if (v.is_atom("joined")) return shard::joins::stage::joined;
  return v.is_atom("true") ? shard::joins::stage::joining : shard::joins::stage::apart;
}

} // namespace

void install_expulsion(node::core& node, router& requests, hosts::membership const& m,
                       hosts::gateway const& way, hosts::shards const& s) {
  requests.on("vm_joins", 3,
              [m = hosts::membership(m), way, s = hosts::shards(s)](node::self, ticket const&,
                                                                    etf::view request) mutable -> answer {
                auto list = request.element(1)->list();
                if (!list) return error("badarg");
                std::vector<std::string> nodes;
                while (auto const one = list->next()) {
                  if (!one->is_atom()) return error("badarg");
                  nodes.emplace_back(*one->atom_text());
                }
                way.set_vm_joining(request.element(2)->is_atom("true"));
                s.report_joins(read_join_stage(*request.element(2)), {nodes.begin(), nodes.end()});
                m.joins_wait(std::move(nodes));
                return ok();
              });
  auto const expel = [m](etf::view name) {
    if (!name.is_atom()) return error("badarg");
    return etf::make(hosts::membership(m).confirm_expulsion(std::string(*name.atom_text())));
  };
  requests.on("expel", 2, [expel](node::self, ticket const&, etf::view request) -> answer {
    return expel(*request.element(1));
  });
  node.functions().add("remora_expulsion", "expel", expel);
}

} // namespace remora::door
