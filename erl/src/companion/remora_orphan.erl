%%% @doc Ends a companion that has outlived its VM.
%%%
%%% A companion exits when its VM's pipe closes. One that is paused or hangs does not, and keeps its name at epmd and its port, so
%%% the next VM could not start its own. It is recognised in Linux's /proc, by the arguments that this package gives it and by
%%% having no VM among its ancestors. A companion of a running VM, or a node that was started by hand, is never touched.
%%% @private
-module(remora_orphan).

-export([kill/1, identifying_arguments/1]).

-define(KILLED_MS, 2_000).
-define(ANCESTORS_MAX, 64).
-define(VM_SPAWNER, <<"erl_child_setup">>). % The emulator's helper, which is the parent of every port program.

%% @doc The first arguments of each companion that this package starts.
-spec identifying_arguments(node()) -> [string() | binary()].
identifying_arguments(Node) -> ["run", "--name", atom_to_binary(Node), "--lifeline", "stdin", "--log-format", "term"].

%% @doc Kills the orphans that have this node name, and returns whether there were any and all are gone.
-spec kill(node()) -> boolean().
kill(Companion) ->
    Orphans = [Number || Number <- os_processes(), is_companion(Number, Companion), is_orphan(Number, ?ANCESTORS_MAX)],
    Orphans =/= [] andalso lists:all(fun(Number) -> kill(Number, Companion) end, Orphans).

kill(Number, Companion) ->
    remora_log:own(warning, "the companion ~ts of an earlier VM still runs as process ~b; it is killed", [Companion, Number]),
    Process = remora_process:of_number(Number),
    ok = remora_process:kill(Process),
    remora_process:await_gone(Process, remora_time:deadline(?KILLED_MS)).

os_processes() ->
    case file:list_dir("/proc") of
        {ok, Names} -> [Number || Name <- Names, {Number, ""} <- [string:to_integer(Name)], is_integer(Number)];
        {error, _} -> []
    end.

is_companion(Number, Companion) ->
    Identifying = [iolist_to_binary(Argument) || Argument <- identifying_arguments(Companion)],
    [_Program | Arguments] = binary:split(read(Number, "cmdline"), <<0>>, [global]),
    lists:prefix(Identifying, Arguments) andalso owner(Number) =:= owner(self).

%% The owner of the directory will not do: the companion forbids core dumps, which gives it to root.
owner(Process) ->
    [Line || <<"Uid:", _/binary>> = Line <- binary:split(read(Process, "status"), <<"\n">>, [global])].

%% A wrapper script may stand between the VM and the program. What cannot be read counts as not orphaned.
is_orphan(0, _) -> true;
is_orphan(_, 0) -> false;
is_orphan(Number, Left) ->
    case string:split(read(Number, "stat"), ") ", trailing) of
        [Head, Tail] ->
            [_State, Parent | _] = string:lexemes(Tail, " "),
            string:find(Head, ?VM_SPAWNER) =:= nomatch andalso is_orphan(binary_to_integer(Parent), Left - 1);
        _ -> false
    end.

read(Process, File) ->
    case file:read_file(lists:concat(["/proc/", Process, "/", File])) of
        {ok, Bytes} -> Bytes;
        {error, _} -> <<>>
    end.
