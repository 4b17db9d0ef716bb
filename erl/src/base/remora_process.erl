%%% @doc A process of the operating system, known by its number and the time at which it began. The number alone may
%%% be given to another process later, and that one must not be waited for, or killed.
%%%
%%% Linux has both in /proc. A process that cannot be seen there counts as gone, and is not killed. Where
%%% there is no /proc (other systems, a chroot) the number is all there is.
%%% @private
-module(remora_process).

-export([of_port/1, of_number/1, tell_port/2, close_port/1, number/1, is_gone/1, await_gone/2, kill/1]).
-export_type([process/0]).

-type process() :: {Number :: pos_integer(), Began :: remora_os:start_time()} | none.

-define(PAUSE_MAX, 100). % ms between two looks

%% @doc Of a port that was just opened.
-spec of_port(port()) -> process().
of_port(Port) ->
    case erlang:port_info(Port, os_pid) of
        {os_pid, Number} -> of_number(Number);
        undefined -> none % it has ended; its status is on the way
    end.

-spec of_number(pos_integer()) -> process().
of_number(Number) ->
    case remora_os:start_time(Number) of
        gone -> none;
        Began -> {Number, Began}
    end.

%% @doc What a port that has ended is told is lost, and its owner hears of the end.
-spec tell_port(port(), iodata()) -> ok.
tell_port(Port, Data) ->
    try port_command(Port, Data) of _ -> ok catch error:badarg -> ok end.

-spec close_port(port()) -> ok.
close_port(Port) ->
    try port_close(Port) of _ -> ok catch error:badarg -> ok end.

-spec number(process()) -> non_neg_integer().
number(none) -> 0;
number({Number, _}) -> Number.

-spec is_gone(process()) -> boolean().
is_gone(none) -> true;
is_gone({Number, unknown}) -> os:cmd("kill -0 " ++ integer_to_list(Number) ++ " 2>/dev/null && echo there") =:= "";
is_gone({Number, Began}) -> remora_os:start_time(Number) =/= Began.

%% @doc False: it is still there.
-spec await_gone(process(), remora_time:deadline()) -> boolean().
await_gone(Process, Deadline) -> await_gone(Process, Deadline, 5).

await_gone(Process, Deadline, Pause) ->
    case {is_gone(Process), remora_time:left(Deadline)} of
        {true, _} -> true;
        {false, 0} -> false;
        {false, Left} -> receive after min(Pause, Left) -> await_gone(Process, Deadline, min(2 * Pause, ?PAUSE_MAX)) end
    end.

-spec kill(process()) -> ok.
kill(none) -> ok;
kill({Number, Began}) -> remora_os:kill(Number, Began).
