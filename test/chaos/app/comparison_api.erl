%% One interface to names, a group and RPC, through OTP's functions or through remora's.
-module(comparison_api).

-export([register/2, unregister/1, whereis/1, names/0]).
-export([join/0, join/2, members/0, members/1, broadcast/1, broadcast/2]).
-export([rpc/4, cast/4, meet/1, subscribe/0, other_companions/0, living_members/0]).

-define(GROUP, listeners).
%% A busy machine must not make a call fail, and a hung companion is replaced long before this.
-define(RPC_MS, 30_000).

register(Key, Pid) ->
    either(fun() ->
               case global:register_name(Key, Pid) of
                   yes -> ok;
                   no -> {error, taken}
               end
           end,
           fun() -> remora_registry:register(Key, Pid) end).

unregister(Key) ->
    either(fun() -> global:unregister_name(Key), ok end,
           fun() -> remora_registry:unregister(Key) end).

whereis(Key) ->
    either(fun() -> global:whereis_name(Key) end,
           fun() -> value(remora_registry:whereis(Key), undefined) end).

names() -> either(fun global:registered_names/0, fun() -> value(remora_registry:names(), []) end).

join() -> join(?GROUP, self()).

join(Group, Pid) -> either(fun() -> pg:join(Group, Pid) end, fun() -> remora_groups:join(Group, Pid) end).

members() -> members(?GROUP).

members(Group) ->
    either(fun() -> pg:get_members(Group) end, fun() -> value(remora_groups:members(Group), []) end).

broadcast(Message) -> broadcast(?GROUP, Message).

broadcast(Group, Message) ->
    either(fun() -> lists:foreach(fun(Pid) -> Pid ! Message end, members(Group)) end,
           fun() -> remora_groups:broadcast(Group, Message) end).

rpc(Node, Module, Function, Arguments) ->
    either(fun() ->
               try {ok, erpc:call(Node, Module, Function, Arguments, ?RPC_MS)}
               catch _:Reason -> {error, Reason}
               end
           end,
           fun() -> remora_rpc:call(Node, Module, Function, Arguments, ?RPC_MS) end).

cast(Node, Module, Function, Arguments) ->
    either(fun() -> erpc:cast(Node, Module, Function, Arguments) end,
           fun() -> remora_rpc:cast(Node, Module, Function, Arguments) end).

%% An application does this before its first registration.
meet(Vm) -> either(fun() -> connect(Vm), global:sync() end, fun() -> ok end).

connect(Vm) ->
    case net_kernel:connect_node(Vm) of
        true -> ok;
        false -> timer:sleep(100), connect(Vm)
    end.

subscribe() -> either(fun() -> ok end, fun remora_events:subscribe/0).

other_companions() -> either(fun() -> [] end, fun() -> value(remora_cluster:companions(), []) end).

living_members() -> [binary_to_atom(Node) || Node <- value(remora_membership:alive(), [])].

either(WithOtp, WithRemora) ->
    case chaos_app:setting(mode) of
        plain -> WithOtp();
        _ -> WithRemora()
    end.

value({ok, Value}, _Default) -> Value;
value({error, _}, Default) -> Default.
