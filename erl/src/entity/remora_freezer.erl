%%% @doc Keeps process trees from running while their lease is in doubt.
%%%
%%% The freezer is the suspender of each process, so the VM resumes them all when it exits.
%%% @private
-module(remora_freezer).

-export([start_link/1, stop/1]).

-spec start_link(FindRoots :: fun(() -> [pid()])) -> pid().
start_link(FindRoots) ->
    Freeze = fun() ->
                     suspend_trees(FindRoots()),
                     timer:sleep(infinity)
             end,
    spawn_opt(Freeze, [link, {priority, high}]).

-spec stop(pid()) -> ok.
stop(Freezer) ->
    true = unlink(Freezer),
    true = exit(Freezer, kill),
    ok.

%% A parent is suspended before its children are listed, so that it starts no other.
-spec suspend_trees([pid()]) -> ok.
suspend_trees([]) ->
    ok;
suspend_trees(Roots) ->
    lists:foreach(fun remora_entity_reaper:suspend/1, Roots),
    suspend_trees(lists:flatmap(fun remora_tree:children/1, Roots)).
