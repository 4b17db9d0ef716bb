%%% @doc Resolves the `via' names of entities.
%%%
%%% OTP resolves a name and then calls the pid, which could stop in between. So a call gets a proxy that routes this one request.
%%% Every other lookup gets the entity's own pid, and only the stack tells the two apart.
%%% @private
-module(remora_entity_via).

-export([whereis/2, register/3]).

-define(CALLS, [{gen_server, call}, {'Elixir.GenServer', call}, {gen_statem, call},
                {gen_statem, call_dirty}, {gen_statem, call_clean}]).

-spec whereis(remora_entity_kind:id(), Key :: term()) -> pid() | undefined.
whereis(Id, Key) ->
    Caller = self(),
    case {get(?MODULE) =:= {Id, Key}, remora_entity_process:is_starting(Caller, Id, Key), caller()} of
        {true, _, _} -> Caller; % A gen_statem looks its own name up before it runs.
        {_, true, _} -> undefined; % OTP refuses to start a server whose name resolves.
        {_, _, {ok, Caller}} -> spawn_proxy(Id, Key, remora_entity_client:expect(Id, Key, Caller));
        {_, _, {ok, Parent}} ->
            ok = remora_barrier:inherit(Parent),
            spawn_proxy(Id, Key, remora_entity_client:expect(Id, Key, Parent));
        {_, _, error} ->
            case remora_entity_client:ask(Id, Key, locate, remora_state:call_timeout()) of
                {ok, Pid} -> Pid;
                {error, _} -> undefined
            end
    end.

%% @doc Only the process that the start function of that key starts can take the name.
-spec register(remora_entity_kind:id(), Key :: term(), pid()) -> yes | no.
register(Id, Key, Pid) ->
    {parent, Parent} = process_info(self(), parent),
    case Pid =:= self() andalso is_pid(Parent) andalso remora_entity_process:is_starting(Parent, Id, Key) of
        true ->
            _ = put(?MODULE, {Id, Key}),
            yes;
        false ->
            no
    end.

%% The process whose call has caused this lookup.
caller() ->
    {current_stacktrace, Frames} = process_info(self(), current_stacktrace),
    caller([{Module, Function} || {Module, Function, _, _} <- Frames]).

%% On OTP 25, a call of gen_statem with a timeout is made by a process of its own.
caller([{gen, _}, {gen_statem, '-call_clean/4-fun-0-'}]) ->
    {parent, Parent} = process_info(self(), parent),
    {ok, Parent};
caller([Frame | Frames]) ->
    case lists:member(Frame, ?CALLS) of
        true -> {ok, self()};
        false -> caller(Frames)
    end;
caller([]) ->
    error.

%% The caller monitors the proxy until its call times out, and takes the proxy's exit reason for the server's.
spawn_proxy(Id, Key, Ticket) ->
    {Caller, Ancestors} = {self(), get('$ancestors')},
    spawn(fun() ->
                  _ = put('$ancestors', Ancestors),
                  Monitor = monitor(process, Caller),
                  receive
                      {'$gen_call', From, Request} -> forward(Id, Key, Ticket, From, Request);
                      {'DOWN', Monitor, _, _, _} -> remora_entity_client:withdraw(Id, Key, Ticket)
                  end
          end).

forward(Id, Key, Ticket, From, Request) ->
    case remora_entity_client:forward(Id, Key, Ticket, From, Request) of
        ok -> ok;
        {error, Error} ->
            remora_entity_client:withdraw(Id, Key, Ticket),
            exit(case Error of {maybe_handled, {exited, Reason}} -> Reason; _ -> Error end)
    end.
