%%% @doc What the programs behind a port have in common: the companion, the client of PostgreSQL
%%% and native services.
%%% @private
-module(remora_program).

-export([find/1, cookie_line/1, start_error/2, describe_exit/1, stop/3, await_exit/3, kill/1]).
-export_type([start_error/0]).

-type start_error() :: {usage | name_taken | no_epmd | address_in_use | bad_address, LastLine :: binary()}
                     | {exit_status, non_neg_integer(), LastLine :: binary()}.

-define(LEAVE_MS, 5_000).
-define(KILLED_MS, 1_000). % until a killed one is gone

%% @doc The path of remora's program, if it is of this package's release.
-spec find(remora_binary:where()) -> {ok, string()} | {error, remora_binary:problem()}.
find(Where) ->
    case remora_binary:locate(Where) of
        {ok, Path} -> check_version(Path, remora_binary:version(Path));
        {error, _} = Error -> Error
    end.

check_version(Path, {ok, Version}) ->
    case remora_binary:is_wanted(Version) of
        true -> {ok, Path};
        false -> {error, {binary, {wrong_version, Version, remora_binary:wanted()}}}
    end;
check_version(_Path, {error, _} = Error) ->
    Error.

%% @doc The program trims a plain line, so a cookie with spaces or control characters travels as a NUL byte and hexadecimal.
-spec cookie_line(node()) -> iodata().
cookie_line(Node) ->
    Bytes = atom_to_binary(erlang:get_cookie(Node), latin1),
    case [Byte || <<Byte>> <= Bytes, Byte =< $\s] of
        [] -> [Bytes, $\n];
        _ -> [0, binary:encode_hex(Bytes), $\n]
    end.

%% @doc The exit codes are those of cnode/cli/exit_code.hpp.
-spec start_error(non_neg_integer(), binary()) -> start_error().
start_error(2, Text) -> {usage, Text};
start_error(3, Text) -> {name_taken, Text};
start_error(4, Text) -> {no_epmd, Text};
start_error(5, Text) -> {address_in_use, Text};
start_error(6, Text) -> {bad_address, Text};
start_error(Status, Text) -> {exit_status, Status, Text}.

%% @doc The emulator adds 128 to the number of a signal.
-spec describe_exit(non_neg_integer()) -> io_lib:chars().
describe_exit(Status) when Status > 128 -> io_lib:format("by signal ~b", [Status - 128]);
describe_exit(Status) -> io_lib:format("with exit status ~b", [Status]).

%% @doc Closes the program's standard input, and waits until it has exited and its node name is free. A closed port reports no exit
%% status, so the process itself is watched.
-spec stop(port(), remora_process:process(), Who :: unicode:chardata()) -> ok.
stop(Port, Process, Who) ->
    remora_process:close_port(Port),
    await_exit(Process, remora_time:deadline(?LEAVE_MS), Who).

-spec await_exit(remora_process:process(), remora_time:deadline(), unicode:chardata()) -> ok.
await_exit(Process, KillAt, Who) ->
    case remora_process:await_gone(Process, KillAt) of
        true -> ok;
        false ->
            remora_log:own(error, "~ts (process ~b) did not stop in time, so it is killed",
                           [Who, remora_process:number(Process)]),
            _ = kill(Process),
            ok
    end.

%% @doc Returns whether the process is gone. One that waits for a disk, or is in a frozen cgroup, can outlast the signal.
-spec kill(remora_process:process()) -> boolean().
kill(Process) ->
    ok = remora_process:kill(Process),
    remora_process:await_gone(Process, remora_time:deadline(?KILLED_MS)).
