%%% @doc Forwards statements to the program, which runs them through libpq (cnode/io/postgres.hpp).
%%% The first statement starts it, so it needs no place in a supervisor, and it ends when it is idle.
%%% @private
-module(remora_postgres).
-behaviour(gen_server).

-export([run/3, query/3, check/1, set_program/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([url/0]).

%% No report shows what a fun holds.
-type url() :: fun(() -> binary()).
-type request() :: check | ping | {Sql :: binary(), Parameters :: [binary()], SilenceMs :: timeout()}.

-record(state, {port :: port(), process :: remora_process:process()}).

-define(SILENCE_MS, 5_000).
-define(GRACE_MS, 3_000).
%% The program keeps its connections for bursts that are a minute apart.
-define(IDLE_MS, 70_000).

%% @doc A statement may take as long as its data keeps moving.
-spec run(url(), Sql :: binary(), [binary()]) ->
    {ok, [binary()]} | {error, {Text :: binary(), remora_sqlstate:sqlstate()}}.
run(Url, Sql, Parameters) ->
    case call(Url, {Sql, Parameters, ?SILENCE_MS}) of
        {ok, Rows} -> {ok, Rows};
        {error, Text, Sqlstate} -> {error, {Text, Sqlstate}};
        {error, Text} -> {error, {Text, <<>>}}
    end.

%% @doc As run/3, with the result of a query function.
-spec query(url(), Sql :: binary(), [binary()]) -> {ok, [binary()]} | {error, binary()}.
query(Url, Sql, Parameters) ->
    case run(Url, Sql, Parameters) of
        {ok, Rows} -> {ok, Rows};
        {error, {Text, _Sqlstate}} -> {error, Text}
    end.

%% @doc Says whether the program can use the URL. It connects to nothing.
-spec check(url()) -> ok | {error, binary()}.
check(Url) -> call(Url, check).

%% @doc Takes the start option `binary'.
-spec set_program(term()) -> ok.
set_program({at, _} = Where) -> persistent_term:put(?MODULE, Where);
set_program(_) -> persistent_term:put(?MODULE, search).

call(Url, Request) ->
    case server() of
        {ok, Server} ->
            Ask = fun(Tag) -> await(Tag, send(Tag, Server, {Url, Request}), Server, Url) end,
            case remora_replies:with_tag(Ask) of
                {reply, Answer} ->
                    Answer;
                %% It has ended before it took the request.
                {down, Reason} when Reason =:= noproc; Reason =:= normal ->
                    call(Url, Request);
                {down, _} ->
                    {error, <<"remora's program for PostgreSQL has ended">>};
                timeout ->
                    gen_server:cast(Server, hung),
                    {error, <<"remora's program for PostgreSQL did not answer, and is replaced">>}
            end;
        {error, Problem} ->
            {error, remora_error:format(Problem)}
    end.

%% The program ends each statement by itself, whatever the database does. So the only question is
%% whether it still runs. The pings also keep it from ending as idle.
await(Tag, Request, Server, Url) ->
    case remora_replies:await(Tag, Request, ?SILENCE_MS) of
        timeout ->
            case finish(Tag, send(Tag, Server, {Url, ping}), ?GRACE_MS) of
                timeout -> finish(Tag, Request, 0);
                _ -> await(Tag, Request, Server, Url)
            end;
        Response ->
            Response
    end.

-spec send(remora_replies:tag(), pid(), {url(), request()}) -> Monitor :: reference().
send(Tag, Server, Request) ->
    Monitor = remora_replies:monitor(Tag, Server),
    Server ! {'$gen_call', remora_replies:from(Tag, Monitor), Request},
    Monitor.

%% A reply that comes after this is dropped.
-spec finish(remora_replies:tag(), reference(), timeout()) -> remora_replies:outcome() | timeout.
finish(Tag, Monitor, Timeout) ->
    case remora_replies:await(Tag, Monitor, Timeout) of
        timeout -> remora_replies:abandon(Tag, Monitor);
        Outcome -> Outcome
    end.

server() ->
    case gen_server:start({local, ?MODULE}, ?MODULE, [], []) of
        {ok, Server} -> {ok, Server};
        {error, {already_started, Server}} -> {ok, Server};
        {error, {shutdown, Problem}} -> {error, Problem}
    end.

-spec init([]) -> {ok, #state{}, timeout()} | {stop, {shutdown, term()}}.
init([]) ->
    process_flag(trap_exit, true),
    %% It only forwards, and the database idles meanwhile.
    process_flag(priority, high),
    case remora_program:find(persistent_term:get(?MODULE, search)) of
        {ok, Path} -> open(Path);
        {error, Problem} -> {stop, {shutdown, Problem}}
    end.

open(Path) ->
    %% A busy port would keep this process from ending a program that hangs.
    Options = [{args, ["postgres-port"]}, {env, [{"REMORA_COOKIE", false}]}, {packet, 4}, binary,
               {busy_limits_port, disabled}],
    try open_port({spawn_executable, Path}, Options) of
        Port -> {ok, #state{port = Port, process = remora_process:of_port(Port)}, ?IDLE_MS}
    catch
        error:Reason -> {stop, {shutdown, {companion, {not_started, Reason}}}}
    end.

%% port_command/2 would raise on a closed port, with the URL in its stack trace.
-spec handle_call({url(), request()}, gen_server:from(), #state{}) -> {noreply, #state{}, timeout()}.
handle_call({Url, Request}, From, #state{port = Port} = State) ->
    Port ! {self(), {command, term_to_iovec({term_to_binary(From), Url(), Request})}},
    {noreply, State, ?IDLE_MS}.

-spec handle_cast(hung, #state{}) -> {stop, shutdown, #state{}}.
handle_cast(hung, #state{process = Process} = State) ->
    ok = remora_process:kill(Process),
    {stop, shutdown, State}.

-spec handle_info(term(), #state{}) ->
          {noreply, #state{}, timeout()} | {stop, normal | shutdown, #state{}}.
handle_info({Port, {data, Packet}}, #state{port = Port} = State) ->
    {From, Answer} = binary_to_term(Packet),
    gen_server:reply(binary_to_term(From), Answer),
    {noreply, State, ?IDLE_MS};
handle_info({'EXIT', Port, _}, #state{port = Port} = State) ->
    {stop, shutdown, State};
handle_info(timeout, State) ->
    {stop, normal, State};
handle_info(_Other, State) ->
    {noreply, State, ?IDLE_MS}.
