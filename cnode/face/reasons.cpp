#include "face/reasons.hpp"

#include "face/record.hpp"

#include <algorithm>
#include <array>
#include <vector>

namespace remora::face {

namespace {

constexpr std::array reasons_known{
    // It could not be dialled.
    reason{"host_unknown", "its host name cannot be resolved",
           "check the node's host name, and this machine's DNS and /etc/hosts"},
    reason{"no_epmd", "epmd on its host does not answer",
           "start the node or epmd there; open port 4369 between the hosts"},
    reason{"epmd_failed", "the service on its host's epmd port is not epmd",
           "check what listens on port 4369 there"},
    reason{"not_registered", "it is not registered with epmd on its host",
           "start the node, or correct its name where it is listed"},
    reason{"unreachable", "its port does not accept connections",
           "open its port in the firewall; inet_dist_listen_min and _max, or --port, fix the port number"},
    reason{"foreign_user", "its port belongs to another user of this machine",
           "allow that user with --discover-allow-user, or --allow-user for a command"},
    reason{"tls", "the TLS handshake failed",
           "both need TLS, with certificates that are valid for each other; `remora ping` of that node gives "
           "the cause"},
    reason{"other_cluster", "its cluster_id or requirements differ",
           "give both the same --cluster-id and --require, or remove it from the discovery source"},
    reason{"timeout", "it did not answer in time", "check for dropped packets or a hung node"},
    // The handshake came to nothing.
    reason{"closed_unanswered",
           "its port, or its companion's, accepts connections and closes them unanswered",
           "a proxy or service mesh must pass the ports of both VM and companion, which inet_dist_listen_min "
           "and _max fix; without one, check that both nodes or neither use TLS"},
    reason{"handshake_closed", "it closed the connection during the handshake",
           "the cookies most likely differ; give both nodes the same one"},
    reason{"bad_cookie", "the cookies differ", "give both nodes the same cookie"},
    reason{
        "wrong_name", "another node answers at its port",
        "list the node by exactly its own name; otherwise epmd there is out of date, or a port is forwarded"},
    reason{"not_allowed", "it does not allow this node",
           "check net_kernel:allow/1 on that node, and the certificates"},
    reason{"name_in_use", "it is connected to another live node with this node's name",
           "rename one of the two"},
    reason{"missing_flags", "it is older than OTP 25", "upgrade it"},
    reason{"malformed", "it does not speak the Erlang distribution handshake",
           "check what listens on its port"},
    reason{"not_proved", "its certificate is for another node or host", "issue one for its name"},
    reason{"reflected", "the handshake challenge was relayed by a third party", "use TLS between the nodes"},
    reason{"system_limit", "a limit of this node is reached", "see the limits in `remora status`"},
    // It was lost.
    reason{"connection_closed", "the peer closed the connection or exited", "see the log of that node"},
    reason{"net_tick_timeout", "it was silent for longer than net_ticktime",
           "check for a failed host, a network partition or a hung node"},
    reason{"disconnect", "it was disconnected on purpose", ""},
    reason{"has_companion", "that VM has a companion, through which this node reaches it", ""},
    reason{"global", "prevent_overlapping_partitions disconnected the two nodes",
           "another link was lost; discovery reconnects them"},
    reason{"expelled", "membership declared it dead, and --membership-expel closed its connection", ""},
    reason{"outbox_limit", "it stopped reading, and its send queue filled up",
           "check whether it is hung or overloaded"},
    reason{"queue_limit", "too much data was queued while connecting", "it could not be reached in time"},
    reason{"protocol_violation", "it violated the distribution protocol",
           "see the log; report it if it is an OTP node"},
    reason{"no_descriptors", "this node is out of file descriptors", "raise LimitNOFILE, or ulimit -n"},
    reason{"leaving", "this node is shutting down", ""},
    // Why a node is not there.
    reason{"stopped", "it has shut down and said so", ""},
    reason{"crashed", "it ended without an orderly stop",
           "it was killed or halted, ran out of memory, or its application failed; see its log, its "
           "erl_crash.dump and the kernel's log"},
    reason{"hangs", "the VM does not answer its companion",
           "the VM is paused, swapped out or short of CPU time; resume or restart it"},
    reason{"connections_ended", "it has stopped, crashed or disconnected", ""},
    // Events.
    reason{"member_suspected", "it answered neither direct nor indirect probes",
           "it has a few seconds to refute the suspicion"},
    reason{"member_cleared", "it answered after all; it was slow, or datagrams were lost", ""},
    reason{"member_died", "it did not refute the suspicion in time",
           "check its host, and the network between the nodes"},
    reason{"member_left", "it has announced that it leaves", ""},
    reason{"name_clash", "two live nodes have the same name", "rename one of the two"},
    reason{"global_clash", "both sides of a partition registered the name, and its policy chose one holder",
           "the losing process should register again, or continue without the name"},
    reason{"membership_refused", "its datagrams use a different key",
           "give all nodes the same cookie, or the same key file"},
    reason{"certificate_ends", "a certificate in this node's chain expires soon, or has expired",
           "replace it with a new one; nodes reload their files and keep their open connections, so do not "
           "restart them"},
    reason{"own_host", "this node's host name does not lead to this machine",
           "give the node a name with an address of this machine"},
    reason{"process_crashed", "a native process crashed", "see its exit reason in the log"},
    reason{"epmd_lost", "the local epmd has exited",
           "the node keeps trying to register; until then, other nodes cannot find it"},
    reason{"discovery_failed", "a discovery source failed",
           "nodes that only this source lists are not found until it recovers"},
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
