%%% @doc Resolves the `via' names of entities.
%%%
%%% OTP resolves a name and then calls the pid, which could stop in between. So a call gets a proxy that routes this one request.
%%% Every other lookup gets the entity's own pid, and only the stack tells the two apart.
%%% @private
-module(remora_entity_via).

-export([whereis/2, register/3]).

-spec whereis(remora_entity_kind:id(), Key :: term()) -> pid() | undefined.
whereis(Id, Key) ->
    Caller = self(),
    case {get(?MODULE) =:= {Id, Key}, remora_entity_process:is_starting(Caller, Id, Key), is_call()} of
        {true, _, _} -> Caller; % A gen_statem looks its own name up before it runs.
        {_, true, _} -> undefined; % OTP refuses to start a server whose name resolves.
        {_, _, true} -> spawn_proxy(Id, Key, Caller);
        {_, _, false} ->
            case remora_entity_client:locate(Id, Key, remora_state:call_timeout()) of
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

is_call() ->
    {current_stacktrace, Frames} = process_info(self(), current_stacktrace),
    is_call([{Module, Function} || {Module, Function, _, _} <- Frames]).

%% On OTP 25, a call of gen_statem with a timeout is made by a process of its own.
is_call([{gen, _}, {gen_statem, _}]) ->
    true;
is_call([Frame | Frames]) ->
    lists:member(Frame, [{gen_server, call}, {'Elixir.GenServer', call}, {gen_statem, call},
                         {gen_statem, call_dirty}, {gen_statem, call_clean}])
        orelse is_call(Frames);
is_call([]) ->
    false.

%% The caller monitors the proxy until its call times out, and takes the proxy's exit reason for the server's.
spawn_proxy(Id, Key, Caller) ->
    Ancestors = get('$ancestors'),
    spawn(fun() ->
                  _ = put('$ancestors', Ancestors),
                  Monitor = monitor(process, Caller),
                  receive
                      {'$gen_call', From, Request} -> forward(Id, Key, From, Request);
                      {'DOWN', Monitor, _, _, _} -> ok
                  end
          end).

forward(Id, Key, From, Request) ->
    case remora_entity_client:forward(Id, Key, From, Request) of
        ok -> ok;
        {error, {maybe_handled, {exited, Reason}}} -> exit(Reason);
        {error, Error} -> exit(Error)
    end.
