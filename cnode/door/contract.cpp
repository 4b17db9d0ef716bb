#include "door/contract.hpp"

#include <algorithm>
#include <array>

namespace remora::door {

namespace {

constexpr std::array all{
    request{"hello", 0, allowed::anyone, "hello",
            "{ok, #{protocol, version, node, creation, scopes, os_pid, owner, entries, hidden}}; owner: "
            "whether the caller is"},
    request{"nodes", 2, allowed::anyone, "{nodes, visible | hidden | connected}", "[Node]"},
    request{"global_outsiders", 0, allowed::owner, "global_outsiders", "[Node]"},
    request{"connect", 2, allowed::owner, "{connect, Node}", "ok | {error, Reason}"},
    request{"ping", 2, allowed::owner, "{ping, Node}", "pong | pang"},
    request{"disconnect", 2, allowed::owner, "{disconnect, Node}", "ok | {error, not_connected}"},
    request{"mirror", 0, allowed::anyone, "mirror",
            "{ok, Ref} | {error, system_limit}; the caller gets the stream of door/mirror.hpp"},
    request{"demirror", 2, allowed::anyone, "{demirror, Ref}", "ok | {error, unknown_stream}"},
    request{"register_name", 4, allowed::owner, "{register_name, Name, Pid, Policy}",
            "yes | {no, {taken, Holder} | named} | {error, {timeout, Node} | busy}"},
    request{"re_register_name", 4, allowed::owner, "{re_register_name, Name, Pid, Policy}", "the same"},
    request{"unregister_name", 2, allowed::owner, "{unregister_name, Name}",
            "ok | {error, {timeout, Node} | busy}"},
    request{"re_register_name", 5, allowed::owner, "{re_register_name, Name, Pid, Policy, [Holder]}",
            "yes | {no, {taken, Other}} | {error, {timeout, Node} | busy}"},
    request{"unregister_name", 3, allowed::owner, "{unregister_name, Name, [Holder]}",
            "ok | {no, {taken, Other}} | {error, {timeout, Node} | busy}"},
    request{"withdraw_name", 3, allowed::owner, "{withdraw_name, Name, Pid}", "ok"},
    request{"check_claims", 3, allowed::owner, "{check_claims, Shares, [Holder]}", "ok"},
    request{"whereis_name", 2, allowed::anyone, "{whereis_name, Name}", "Pid | undefined"},
    request{"registered_names", 0, allowed::anyone, "registered_names", "[Name]"},
    request{"send_name", 3, allowed::owner, "{send_name, Name, Message}",
            "Pid | {error, {badarg, {Name, Message}}}"},
    request{"start_scope", 2, allowed::owner, "{start_scope, Scope}",
            "ok | {error, name_taken | system_limit}"},
    request{"stop_scope", 2, allowed::owner, "{stop_scope, Scope}", "ok"},
    request{"join", 4, allowed::owner, "{join, Scope, Group, PidOrPids}", "ok | {error, system_limit}"},
    request{"leave", 4, allowed::owner, "{leave, Scope, Group, PidOrPids}", "ok | not_joined"},
    request{"get_members", 3, allowed::anyone, "{get_members, Scope, Group}", "[Pid]"},
    request{"get_local_members", 3, allowed::anyone, "{get_local_members, Scope, Group}", "[Pid]"},
    request{"which_groups", 2, allowed::anyone, "{which_groups, Scope}", "[Group]"},
    request{"which_local_groups", 2, allowed::anyone, "{which_local_groups, Scope}", "[Group]"},
    request{"broadcast", 4, allowed::owner, "{broadcast, Scope, Group, Message}", "{ok, Count}"},
    request{"monitor_scope", 2, allowed::owner, "{monitor_scope, Scope}",
            "{Ref, #{Group => [Pid]}}; the caller gets the events"},
    request{"monitor", 3, allowed::owner, "{monitor, Scope, Group}",
            "{Ref, [Pid]}; the caller gets the events"},
    request{"demonitor", 3, allowed::owner, "{demonitor, Scope, Ref}", "ok | false"},
    request{"put_name", 6, allowed::owner, "{put_name, Scope, Key, Pid, Metadata, How}",
            "ok | {taken, Holder} | {error, Reason}; How is in door/scopes.cpp"},
    request{"drop_name", 3, allowed::owner, "{drop_name, Scope, Key}", "ok | {error, Reason}"},
    request{"put_member", 5, allowed::owner, "{put_member, Scope, Group, Pid, Metadata}",
            "ok | {error, Reason}"},
    request{"drop_member", 4, allowed::owner, "{drop_member, Scope, Group, Pid}", "ok | {error, Reason}"},
    request{"scopes", 2, allowed::owner, "{scopes, What}", "as door/scopes.cpp says",
            "list status find members keys"},
    request{"entries", 2, allowed::owner, "{entries, [Operation]}",
            "[{Operation, Reason}]: the refused ones"},
    request{"rpc", 7, allowed::owner, "{rpc, Node, M, F, Args, Timeout, Meta}",
            "{ok, Result} | {error, Reason}"},
    request{"rpc_cast", 6, allowed::owner, "{rpc_cast, Node, M, F, Args, Meta}",
            "ok | {error, system_limit}"},
    request{"log", 4, allowed::owner, "{log, Level, Text, Meta}", "ok"},
    request{"app", 2, allowed::owner, "{app, What}", "ok; What is in door/application.cpp"},
    request{"singleton_problem", 3, allowed::owner, "{singleton_problem, Name, Text}",
            "ok; it is reported for 3 s"},
    request{"drain", 2, allowed::owner, "{drain, Ms}", "ok | {error, {left, [Text]}} when the time is over"},
    request{"undrain", 0, allowed::owner, "undrain", "ok"},
    request{"companion_of", 2, allowed::anyone, "{companion_of, Vm}",
            "ok; the node that asks is the companion of Vm"},
    request{"condition", 3, allowed::anyone, "{condition, Node, running | stopped | crashed | hangs}",
            "ok; a member reports on itself or its VM"},
    request{"only_dials", 0, allowed::anyone, "only_dials",
            "ok; other machines cannot connect to the node that asks"},
    request{"member", 0, allowed::anyone, "member",
            "ok; the hidden node that asks takes part in scopes, membership and elections"},
    request{"gateway", 2, allowed::owner, "{gateway, What}", "as door/gateway.cpp says"},
    request{"discovery", 2, allowed::owner, "{discovery, What}", "as door/discovery.cpp says", "status"},
    request{"membership", 2, allowed::owner, "{membership, What}", "as door/membership.cpp says",
            "members metrics health"},
    request{"vm_joins", 3, allowed::owner, "{vm_joins, [Node], true | false | joined}", "ok"},
    request{"expel", 2, allowed::owner, "{expel, Node}", "true | false, as door/expulsion.cpp says"},
    request{"election", 2, allowed::owner, "{election, What}", "as door/election.cpp says", "status leader"},
    request{"shards", 7, allowed::owner, "{shards, Kind, Count, Hosts, Seen, [Stopping], Entities}",
            "as door/shards.cpp says"},
    request{"entity_starts", 4, allowed::owner, "{entity_starts, Kind, Starts, [FailedKeyHash]}",
            "ok; a host that cannot start entities gives up its shards"},
    request{"scope_progress", 3, allowed::owner, "{scope_progress, StreamVersion, [ConnectedNode] | any}",
            "ok; a new host gets shards when its VM has its scopes, and reaches their members"},
    request{"has_caught_up", 2, allowed::owner, "{has_caught_up, FromVm}",
            "true | false; a singleton moves to a preferred node that has the global names and its scopes"},
    request{"entity_troubles", 3, allowed::owner, "{entity_troubles, Kind, Troubles}",
            "ok; door/shards.cpp has the map"},
};

} // namespace

std::span<request const> contract() { return all; }

request const* find_request(std::string_view tag, std::size_t arity) {
  auto const found = std::find_if(all.begin(), all.end(),
                                  [&](request const& r) { return r.tag == tag && r.arity == arity; });
  return found != all.end() ? &*found : nullptr;
}

} // namespace remora::door
