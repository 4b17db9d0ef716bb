%%% @doc Ends a companion that has outlived its VM.
%%%
%%% A companion exits when its VM's pipe closes. One that is paused or hangs does not, and keeps its name at epmd and its port, so
%%% the next VM could not start its own. It is recognised by the arguments that this package gives it and by
%%% having no VM among its ancestors. A companion of a running VM, or a node that was started by hand, is never touched.
%%% @private
-module(remora_orphan).

-export([kill/1, find/2, identifying_arguments/1]).

-define(KILLED_MS, 2_000).
-define(ANCESTORS_MAX, 64).
-define(VM_SPAWNER, <<"erl_child_setup">>). % The emulator's helper, which is the parent of every port program.

%% @doc The first arguments of each companion that this package starts.
-spec identifying_arguments(node()) -> [string() | binary()].
identifying_arguments(Node) -> ["run", "--name", atom_to_binary(Node), "--lifeline", "stdin", "--log-format", "term"].

%% @doc Kills the orphans that have this node name, and returns whether there were any and all are gone.
-spec kill(node()) -> boolean().
kill(Companion) ->
    Orphans = find(Companion, remora_os:list_processes()),
    Orphans =/= [] andalso lists:all(fun(Number) -> kill(Number, Companion) end, Orphans).

kill(Number, Companion) ->
    remora_log:own(warning, "the companion ~ts of an earlier VM still runs as process ~b; it is killed", [Companion, Number]),
    Process = remora_process:of_number(Number),
    ok = remora_process:kill(Process),
    remora_process:await_gone(Process, remora_time:deadline(?KILLED_MS)).

-spec find(node(), remora_os:processes()) -> [non_neg_integer()].
find(Companion, Processes) ->
    Identifying = [iolist_to_binary(Argument) || Argument <- identifying_arguments(Companion)],
    #{user := OwnUser} = maps:get(list_to_integer(os:getpid()), Processes, #{user => unknown}),
    [Number || {Number, #{user := User, arguments := Arguments}} <- maps:to_list(Processes),
               User =:= OwnUser, lists:prefix(Identifying, Arguments), is_orphan(Number, Processes, ?ANCESTORS_MAX)].

%% A wrapper script may stand between the VM and the program. What cannot be read counts as not orphaned.
is_orphan(0, _, _) -> true;
is_orphan(_, _, 0) -> false;
is_orphan(Number, Processes, Left) ->
    case Processes of
        #{Number := #{program := ?VM_SPAWNER}} -> false;
        #{Number := #{parent := Parent}} -> is_orphan(Parent, Processes, Left - 1);
        #{} -> false
    end.
