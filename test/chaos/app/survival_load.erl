%% The traffic of the survival run on one VM: that of comparison_load, and casts, links, a table and rooms.
%% A further part of the workload gets a line in start/0, and in view/0 if it has a final state.
-module(survival_load).

-export([start/0, view/0, register_and_call/1]).

start() ->
    ok = comparison_load:start(),
    ok = survival_casts:start(),
    ok = survival_links:start(),
    ok = survival_table:start(),
    ok = survival_rooms:start().

view() ->
    ok = comparison_app:flush_events(),
    Names = comparison_names:view(),
    Names#{links => survival_links:view(), table => survival_table:view(),
           rooms => survival_rooms:view()}.

%% Returns once both have succeeded.
register_and_call(Vm) ->
    Register = fun() -> comparison_names:hold(comparison_names:own_key()) end,
    {ok, _} = chaos_tables:until_ok(Register),
    {ok, Vm} = chaos_tables:until_ok(fun() -> comparison_api:rpc(Vm, erlang, node, []) end),
    ok.
