%% A visible node without remora that joins the cluster for a moment, as a remote shell or a cron job does.
-module(survival_visitor).

-export([visit/1]).

-define(PATIENCE_MS, 60_000).

%% It stays until membership knows it, because only a member can be missed afterwards.
visit([Vm, Cookie]) ->
    {ok, _} = timer:apply_after(?PATIENCE_MS, erlang, halt, [1]),
    erlang:set_cookie(Cookie),
    pong = net_adm:ping(Vm),
    ok = global:sync(),
    await_membership(Vm),
    init:stop().

await_membership(Vm) ->
    case lists:member(node(), erpc:call(Vm, comparison_api, living_members, [])) of
        true -> ok;
        false -> timer:sleep(100), await_membership(Vm)
    end.
