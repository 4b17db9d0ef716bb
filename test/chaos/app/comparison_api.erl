%% One interface to names, a group and RPC, through OTP's functions or through remora's.
-module(comparison_api).

-export([register/2, unregister/1, whereis/1, names/0]).
-export([join/0, members/0, broadcast/1, rpc/4, subscribe/0, other_companions/0]).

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

join() -> either(fun() -> pg:join(?GROUP, self()) end, fun() -> remora_groups:join(?GROUP, self()) end).

members() ->
    either(fun() -> pg:get_members(?GROUP) end, fun() -> value(remora_groups:members(?GROUP), []) end).

broadcast(Message) ->
    either(fun() -> lists:foreach(fun(Pid) -> Pid ! Message end, members()) end,
           fun() -> remora_groups:broadcast(?GROUP, Message) end).

rpc(Node, Module, Function, Arguments) ->
    either(fun() ->
               try {ok, erpc:call(Node, Module, Function, Arguments, ?RPC_MS)}
               catch _:Reason -> {error, Reason}
               end
           end,
           fun() -> remora_rpc:call(Node, Module, Function, Arguments, ?RPC_MS) end).

subscribe() -> either(fun() -> ok end, fun remora_events:subscribe/0).

other_companions() -> either(fun() -> [] end, fun() -> value(remora_cluster:companions(), []) end).

either(WithOtp, WithRemora) ->
    case chaos_app:setting(mode) of
        plain -> WithOtp();
        _ -> WithRemora()
    end.

value({ok, Value}, _Default) -> Value;
value({error, _}, Default) -> Default.
