%% manual_SUITE: runs the Erlang examples of these pages on the first of two VMs.
-module(manual_SUITE).
-compile([export_all, nowarn_export_all]).
-import(remora_ct, [rcall/4, peers/1]).

all() -> [services, entities].
suite() -> [{timetrap, {minutes, 3}}].

init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).

init_per_testcase(_, Config) ->
    Options = maps:merge(remora_ct:opts(Config), shim_ct:peer_opts(?MODULE, [entity_app])),
    [{peers, [remora_ct:start_peer(Options#{name => remora_ct:unique("vm")}) || _ <- [1, 2]]} | Config].
end_per_testcase(_, Config) -> remora_ct:stop_group(Config).

services(Config) ->
    [Vm, #{node := Node}] = Vms = peers(Config),
    [{ok, _} = shim_ct:start(Each, #{call_timeout => 60_000}) || Each <- Vms],
    true = rcall(Vm, net_kernel, connect_node, [Node]),
    shim_ct:await_global(Vms),
    [_, _, _, _] = [eval(Vm, Example, [{'Node', Node}]) || Example <- examples("services.md")],
    Device = rcall(Vm, erlang, spawn, [timer, sleep, [infinity]]),
    [_] = [eval(Vm, Example, [{'Pid', Device}]) || Example <- examples("scopes.md")].

%% The account is that of entity_state.md, with this module as its database.
entities(Config) ->
    [Vm, _] = Vms = peers(Config),
    [Children | [_ | _] = Calls] = examples("entities.md"),
    Source = filename:join(proplists:get_value(priv_dir, Config), "account.erl"),
    ok = file:write_file(Source, string:replace(read("../chaos/app/account.erl"), "database:",
                                                ?MODULE_STRING ":", all)),
    {ok, account, Code} = compile:file(Source, [binary]),
    [begin
         {module, _} = rcall(Each, code, load_binary, [account, Source, Code]),
         true = rcall(Each, os, putenv, ["REMORA_BIN", shim_ct:program(Each)]),
         ok = rcall(Each, entity_app, start_application, [eval(Each, Children, [])])
     end || Each <- Vms],
    remora_ct:wait_until(fun() ->
                             {ok, #{owners := Owners}} = rcall(Vm, remora_entity, status, [accounts]),
                             maps:values(Owners) =:= [64, 64]
                         end, 120_000),
    eval(Vm, lists:append(Calls), []).

query(_Claim, [_Name, _Token]) -> [[0, 0]];
query(_Write, [_Name, _Token, Version, Balance]) -> [[Balance, Version + 1]].

eval(Vm, Expressions, Bindings) -> element(2, rcall(Vm, erl_eval, exprs, [Expressions, Bindings])).

%% Each example ends with a full stop, as in the shell.
examples(Page) ->
    {match, Blocks} = re:run(read("../../erl/doc/" ++ Page), "```erlang\n(.*?)```",
                             [global, dotall, {capture, all_but_first, list}]),
    [begin
         {ok, Tokens, _} = erl_scan:string(Text ++ "."),
         {ok, Expressions} = erl_parse:parse_exprs(Tokens),
         Expressions
     end || [Block] <- Blocks, Text <- string:split(Block, ".\n", all), Text =/= ""].

read(Path) ->
    Here = filename:dirname(proplists:get_value(source, module_info(compile))),
    {ok, Text} = file:read_file(filename:join(Here, Path)),
    Text.
