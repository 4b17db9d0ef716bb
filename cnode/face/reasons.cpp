#include "face/reasons.hpp"

#include "face/record.hpp"

#include <algorithm>
#include <array>
#include <vector>

namespace remora::face {

namespace {

constexpr std::array reasons_known{
    // It could not be dialled.
    reason{"host_unknown", "the host in its name cannot be resolved here",
           "look at DNS and /etc/hosts of this machine, or at the host in the node's name"},
    reason{"no_epmd", "nothing answers on epmd's port on its host",
           "start the node or epmd there; open port 4369 between the hosts"},
    reason{"epmd_failed", "epmd on its host does not answer as an epmd does",
           "see what listens on port 4369 there"},
    reason{"not_registered", "epmd on its host knows no node of that name",
           "start the node, or correct its name where it is listed"},
    reason{"unreachable", "the node is registered, and its port does not accept",
           "open its port in the firewall (inet_dist_listen_min and _max, or --port, make it a fixed one)"},
    reason{"foreign_user", "another user of this machine listens at its port",
           "--discover-allow-user, or --allow-user of a command, allows that user"},
    reason{"tls", "the TLS handshake failed",
           "both need TLS, with certificates that are valid for each other; `remora ping` of that node gives "
           "the cause"},
    reason{"other_cluster", "its cluster_id, or what it requires, is another",
           "give both the same --cluster-id and --require, or take it out of what discovery lists"},
    reason{"timeout", "it did not answer in time", "packets are dropped on the way, or the node hangs"},
    // The handshake came to nothing.
    reason{"handshake_closed", "it closed the handshake without a word",
           "most likely its cookie is another one: give both nodes the same"},
    reason{"bad_cookie", "the cookies differ", "give both nodes the same cookie"},
    reason{"wrong_name", "another node answers at its port",
           "epmd there is out of date, or a port is forwarded"},
    reason{"not_allowed", "it does not allow this node", "see net_kernel:allow there, and its certificates"},
    reason{"name_in_use", "another node has this node's name there, and lives",
           "give one of the two another name"},
    reason{"missing_flags", "it is older than OTP 25", "update it"},
    reason{"malformed", "what it says is no handshake of Erlang", "see what listens at its port"},
    reason{"not_proved", "its certificate is for another node or host", "issue one for its name"},
    reason{"reflected", "somebody in between passes a challenge on", "use TLS between the nodes"},
    reason{"system_limit", "a limit of this node is reached", "see the limits in `remora status`"},
    // It was lost.
    reason{"connection_closed", "the other end closed the connection, or the node there ended",
           "see the log of that node"},
    reason{"net_tick_timeout", "nothing was heard of it for the tick time",
           "its host is gone, the network is cut, or the node hangs"},
    reason{"disconnect", "it was disconnected on purpose", ""},
    reason{"global", "OTP's partition prevention parted the two",
           "a link elsewhere was lost; discovery connects them again"},
    reason{"expelled", "membership declared it dead, and --membership-expel ends its connection", ""},
    reason{"outbox_limit", "it did not read what was sent to it",
           "it hangs, or is too slow for what is sent"},
    reason{"queue_limit", "too much waited for the connection", "it could not be reached in time"},
    reason{"protocol_violation", "it sent what no node may send",
           "see the log; report it if it is an OTP node"},
    reason{"no_descriptors", "there is no descriptor for another connection",
           "raise LimitNOFILE, or ulimit -n"},
    reason{"leaving", "this node is leaving", ""},
    // Events.
    reason{"member_suspected", "it did not answer a probe, nor those of others",
           "it has some seconds to object"},
    reason{"member_cleared", "it has answered: it was slow, or datagrams were lost", ""},
    reason{"member_died", "nobody has heard of it since it was suspected",
           "see whether its host lives, and whether the network between them is cut"},
    reason{"member_left", "it has said that it leaves", ""},
    reason{"name_clash", "two nodes that live have one name", "give one of the two another name"},
    reason{"global_clash", "two halves of a cut cluster had both registered the name; its policy has decided",
           "whoever lost it should register anew, or work without"},
    reason{"membership_refused", "its datagrams have another key",
           "give all nodes one cookie, or one key file"},
    reason{"own_host", "others who follow this node's name do not get here",
           "give the node a name with an address of this machine"},
    reason{"process_crashed", "a native process has ended with an error", "its reason says where"},
    reason{"epmd_lost", "the local epmd has ended",
           "it is asked again; other nodes cannot find this one meanwhile"},
    reason{"discovery_failed", "a source of discovery did not answer as it should",
           "nodes that only it lists are not found until then"},
};

} // namespace

etf::term reasons_term() {
  std::vector<etf::term> out;
  out.reserve(reasons_known.size());
  for (auto const& r : reasons_known)
    out.push_back(record().add("word", r.word).add("means", r.means).add("todo", r.todo).take());
  return etf::make(out);
}

reason const* find_reason(std::string_view word) {
  auto const found = std::find_if(reasons_known.begin(), reasons_known.end(),
                                  [&](reason const& r) { return r.word == word; });
  return found != reasons_known.end() ? &*found : nullptr;
}

} // namespace remora::face
