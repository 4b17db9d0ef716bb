%%% @doc What the package asks of the operating system beyond OTP. No other module reads Linux's
%%% /proc, and each function has an answer for a system without it.
%%% @private
-module(remora_os).

-export([uptime/0, start_time/1, kill/2, list_processes/0, list_processes/1]).
-export_type([start_time/0, processes/0]).

-type start_time() :: binary() | unknown.
-type processes() :: #{non_neg_integer() => #{parent := non_neg_integer(),
                                              user := binary(),
                                              program := binary(),
                                              arguments := [binary()]}}.

%% @doc The milliseconds since the boot, including suspends.
-spec uptime() -> {ok, integer()} | error.
uptime() ->
    case file:open("/proc/uptime", [read, raw, binary]) of % It does not wait for the file server.
        {ok, File} ->
            Read = file:read(File, 64),
            _ = file:close(File),
            case Read of
                {ok, Text} -> milliseconds(string:to_float(Text));
                _ -> error
            end;
        {error, _} ->
            error
    end.

milliseconds({Seconds, _Rest}) when is_float(Seconds) -> {ok, round(Seconds * 1_000)};
milliseconds(_) -> error.

%% @doc Tells a process from a later one with the same number. A zombie (Z) counts as gone,
%% also while its parent reaps it (X).
-spec start_time(pos_integer()) -> start_time() | gone.
start_time(Number) ->
    case stat(Number) of
        {_Program, [State | _]} when State =:= <<"Z">>; State =:= <<"X">> -> gone;
        {_Program, Fields} -> lists:nth(20, Fields);
        error ->
            case filelib:is_file("/proc/self/stat") of
                true -> gone;
                false -> unknown
            end
    end.

%% @doc The shell compares the start time itself, to leave little time for the number's reuse.
-spec kill(pos_integer(), start_time()) -> ok.
kill(Number, unknown) ->
    _ = os:cmd("kill -9 " ++ integer_to_list(Number)),
    ok;
kill(Number, Started) ->
    _ = os:cmd(lists:concat(["set -- $(sed 's/.*) //' /proc/", Number, "/stat) && [ \"${20}\" = ",
                             binary_to_list(Started), " ] && kill -9 ", Number])),
    ok.

-spec list_processes() -> processes().
list_processes() ->
    case os:type() of
        {unix, linux} -> list_processes(proc);
        _ -> list_processes(ps)
    end.

%% @doc With `ps', an argument that has spaces appears as several.
-spec list_processes(proc | ps) -> processes().
list_processes(proc) ->
    maps:from_list(lists:flatmap(fun from_proc/1, filelib:wildcard("[0-9]*", "/proc")));
list_processes(ps) ->
    Table = unicode:characters_to_binary(os:cmd("ps -A -ww -o pid= -o ppid= -o uid= -o args=")),
    maps:from_list(lists:flatmap(fun from_ps/1, split(Table, <<"\n">>))).

%% The owner of the directory is not the user: a process that forbids core dumps gives it to root.
from_proc(Name) ->
    Number = list_to_integer(Name),
    Users = [User || <<"Uid:", User/binary>> <- split(read(Number, "status"), <<"\n">>)],
    case {stat(Number), Users} of
        {{Program, [_State, Parent | _]}, [User]} ->
            [_ | Arguments] = binary:split(read(Number, "cmdline"), <<0>>, [global]),
            [{Number, process(Parent, User, Program, Arguments)}];
        _ ->
            []
    end.

from_ps(Line) ->
    case re:run(Line, "^ *(\\d+) +(\\d+) +(\\S+) +(\\S.*)", [{capture, all_but_first, binary}]) of
        {match, [Number, Parent, User, Command]} ->
            [First | Words] = split(Command, <<" ">>),
            {Path, Arguments} = find_program(First, Words, {First, Words}),
            [{binary_to_integer(Number), process(Parent, User, filename:basename(Path), Arguments)}];
        nomatch ->
            []
    end.

%% The program's path may have spaces, so it ends where it names a file.
find_program(<<"/", _/binary>> = Path, [Next | Rest] = Words, Default) ->
    case filelib:is_regular(Path) of
        true -> {Path, Words};
        false -> find_program(<<Path/binary, " ", Next/binary>>, Rest, Default)
    end;
find_program(_, _, Default) ->
    Default.

process(Parent, User, Program, Arguments) ->
    #{parent => binary_to_integer(Parent), user => User, program => Program, arguments => Arguments}.

%% In proc(5), the program's name may have any bytes, and ends at the last parenthesis.
stat(Number) ->
    case re:run(read(Number, "stat"), "\\((.*)\\) (.*)", [dotall, {capture, all_but_first, binary}]) of
        {match, [Program, Fields]} -> {Program, split(Fields, <<" ">>)};
        nomatch -> error
    end.

read(Number, File) ->
    case file:read_file(lists:concat(["/proc/", Number, "/", File])) of
        {ok, Bytes} -> Bytes;
        {error, _} -> <<>>
    end.

split(Text, Separator) -> binary:split(Text, Separator, [global, trim_all]).
