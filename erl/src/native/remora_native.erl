%%% @doc Starts, supervises and calls a native service: a C++ program whose `main' is `remora::run_service'. It needs a distributed VM
%%% and epmd, but no companion.
%%%
%%% The service gets this VM's cookie, TLS options and distribution settings. Its output goes to `logger' with the metadata
%%% `remora => native'. When it exits, the child restarts it with backoff, so the supervisor sees only a failed first start.
%%% When the child or the VM stops, the service shuts down gracefully; it is ended after 5 s, even if the VM was killed.
-module(remora_native).

-export([child_spec/1, start_link/1, restart/1, node/1, call/4, call/5]).
-export([format_error/2]).
-export_type([options/0, service/0, start_error/0]).

%% `name' identifies the service on this VM, and `program' is the path of its executable. `args' are further options of
%% `remora run'. A service is `hidden' by default; a `visible' one is in `nodes()' and takes part in `global' and `pg'.
%% `start_timeout' is 10,000 ms by default. A keyword list is accepted as well.
-type options() :: #{name := atom() | binary(), program := file:filename_all(), args => [unicode:chardata()],
                     visibility => hidden | visible, start_timeout => timeout()}
                 | [{atom(), term()}].
%% The name of a service of this VM, or the node name of any.
-type service() :: atom() | binary().
-type start_error() :: not_distributed
                     | {bad_option, Key :: term(), Why :: string()}
                     | {not_started, Program :: file:filename_all(), Reason :: term()}
                     | {exited, Reason :: term()}
                     | {timeout, timeout()}
                     | {unreachable, node()}
                     | remora_program:start_error().

%% The first two are required, so their defaults are invalid.
-define(DEFAULTS, #{name => <<>>, program => undefined, args => [], visibility => hidden, start_timeout => 10_000}).
-define(CALL_MS, 5_000).

-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) when is_list(Options) -> child_spec(maps:from_list(Options));
child_spec(Options) ->
    #{id => {?MODULE, maps:get(name, Options, undefined)}, start => {?MODULE, start_link, [Options]}, shutdown => 7_000}.

%% @doc Returns when the service can be called. {@link remora_error:format/1} explains an error.
-spec start_link(options()) -> {ok, pid()} | {error, {shutdown, {native, start_error()}}}.
start_link(Options) when is_list(Options) -> start_link(maps:from_list(Options));
start_link(Given) ->
    Options = maps:merge(?DEFAULTS, Given),
    case {[{bad_option, Key, Why} || {Key, Value} <- maps:to_list(Options), Why <- check(Key, Value)], is_alive()} of
        {[First | _], _} -> {error, {shutdown, {native, First}}};
        {[], false} -> {error, {shutdown, {native, not_distributed}}};
        {[], true} ->
            #{name := Name} = Options,
            Node = ?MODULE:node(Name),
            remora_native_child:start_link(Options#{name := to_binary(Name), node => Node})
    end.

to_binary(Name) when is_atom(Name) -> atom_to_binary(Name);
to_binary(Name) -> Name.

check(name, Name) when is_atom(Name) -> check(name, atom_to_binary(Name));
check(name, Name) ->
    IsValid = is_binary(Name) andalso re:run(Name, "\\A[A-Za-z0-9_-]{1,64}\\z") =/= nomatch,
    ["is required, and has 1 to 64 letters, digits, _ or -" || not IsValid];
check(program, Path) -> ["is required, and is the path of the executable" || not (is_binary(Path) orelse is_text(Path))];
check(args, Args) -> ["must be a list of strings" || not (is_list(Args) andalso lists:all(fun is_text/1, Args))];
check(visibility, Value) -> ["must be hidden or visible" || Value =/= hidden, Value =/= visible];
check(start_timeout, Ms) ->
    ["must be a positive number of milliseconds, or infinity" || not (Ms =:= infinity orelse is_integer(Ms) andalso Ms > 0)];
check(_, _) -> ["is unknown; the options are name, program, args, visibility and start_timeout"].

is_text(Term) ->
    try is_binary(unicode:characters_to_binary(Term))
    catch error:badarg -> false
    end.

%% @doc Replaces the program of a service that this VM supervises, and returns when the new one can be called. The old one is
%% killed if it has not exited after 2 s. If the new one fails to start, the child keeps trying.
%% {@link remora_error:format/1} explains an error.
-spec restart(service()) -> ok | {error, {native, not_supervised | start_error()}}.
restart(Service) ->
    Node = remora_native_services:find(Service),
    remora_native_child:restart(remora_native_services:child(Node)).

%% @doc The service `store' of the VM `app@host' is the node `app_store@host'.
-spec node(service()) -> node().
node(Service) -> remora_native_services:node_name(Service).

%% @doc As call/5, with a timeout of 5 s.
-spec call(service(), module(), atom(), [term()]) -> term().
call(Service, Module, Function, Arguments) -> call(Service, Module, Function, Arguments, ?CALL_MS).

%% @doc As `erpc:call/5' on the service's node. While this VM restarts the service, the call waits within its timeout.
%%
%% After the error `{erpc, not_delivered}' the function has not run, so a retry is safe. After `{erpc, noconnection}' and
%% `{erpc, timeout}' it may have run, and remora never repeats it.
-spec call(service(), module(), atom(), [term()], timeout()) -> term().
call(Service, Module, Function, Arguments, Timeout) ->
    remora_native_call:call(Service, Module, Function, Arguments, Timeout).

%% @doc OTP calls this to show which argument of a native function was wrong (EEP 54). Erlang's shell shows only `reason'
%% for a stack frame without arguments.
%% @private
-spec format_error(term(), erlang:stacktrace()) -> map().
format_error(_Reason, [{_, _, _, Location} | _]) ->
    Cause = maps:get(cause, proplists:get_value(error_info, Location, #{}), #{}),
    case maps:to_list(Cause) of
        [{Position, Text}] when is_integer(Position) ->
            Cause#{reason => unicode:characters_to_binary(io_lib:format("bad argument ~b: ~ts", [Position, Text]))};
        _ -> Cause
    end.
