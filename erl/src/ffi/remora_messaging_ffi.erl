%%% @doc The Erlang side of the Gleam modules remora/messaging and remora/remote_call.
%%% @private
-module(remora_messaging_ffi).

-export([send/2, send_name/2, call/3, call_all/3, call_server/3, actor_pid/1,
         rpc/4, rpc/5, rpc_cast/4, rpc_multicall/5]).

-import(remora_shared_ffi, [done/1, with_atoms/3, atom_error/1]).
-import(remora_text, [text/1, shown/1]).

-define(REPLY, remora_reply). % {remora_reply, Alias, Term}: the answer; see remora_reply

-type text() :: binary().
-type target() :: {pid(), Subject :: term()}.
-type make_term() :: fun((Address :: term()) -> {ok, term()} | {error, Why :: text()}).

%% ---- messaging ------------------------------------------------------------------------------------------------------

-spec send(pid(), term()) -> {ok, nil} | {error, {too_large, pos_integer(), pos_integer()}}.
send(Pid, Term) -> done(remora_messaging:send(Pid, Term)).

-spec send_name(text(), term()) -> {ok, nil} | {error, term()}.
send_name(Name, Term) ->
    case remora_registry_ffi:whereis(Name) of
        {ok, Pid} -> send(Pid, Term);
        {error, not_found} -> {error, {no_such_name, Name}};
        {error, {unavailable, _}} = Error -> Error
    end.

%% The answer comes to an alias, which ends with it, with the time, or with the process that was asked.
-spec call(pid(), integer(), make_term()) -> {ok, term()} | {error, term()}.
call(Pid, Ms, MakeTerm) ->
    Make = fun(Alias) -> request(MakeTerm(remora_reply:address(Alias, remora_settings_ffi:correlation_id()))) end,
    case remora_proxy:ask(Pid, Make, remora_barrier:await([node(Pid)], remora_time:limited(Ms))) of
        {reply, Answer} -> {ok, Answer};
        {down, Reason} -> call_failed(Pid, {call_down, down_reason(Reason)});
        timeout -> call_failed(Pid, call_timeout);
        {error, _} = Error -> call_result(Error)
    end.

request(Encoded) ->
    case Encoded of
        {ok, Term} ->
            case remora_messaging:check_size(Term) of
                ok -> {ok, Term};
                {error, _} = Error -> Error
            end;
        {error, Why} -> {error, {call_missing_variant, Why}}
    end.

%% As remora_messaging:call/3 does it: a reader that follows a correlation id finds the failure in the companion's log.
call_failed(Pid, Reason) ->
    case remora_settings_ffi:correlation_id() of
        {some, Id} ->
            Text = text(io_lib:format("a call to ~p failed: ~ts", [Pid, shown(Reason)])),
            remora_door:tell(remora_door:log(debug, Text, #{correlation => Id, node => node(Pid)}));
        none -> ok
    end,
    {error, Reason}.

%% Make has the request, and gets each target's codec. Both are copied to the processes that ask, so each only once.
-spec call_all([{target(), Codec}], fun((target(), Codec, Address :: term()) -> {ok, term()} | {error, text()}), integer()) ->
    [{pid(), {ok, term()} | {error, term()}}].
call_all(Asked, Make, Ms) ->
    {Positions, Codecs} = number_codecs(Asked, [], 0, []),
    Correlation = remora_settings_ffi:correlation_id(),
    Question = fun(Targets) -> question(maps:with(Targets, Positions), Codecs, Make, Correlation) end,
    Left = remora_barrier:await([node(Pid) || {{Pid, _}, _} <- Asked], remora_time:limited(Ms)),
    Answers = maps:from_list(remora_ask:all(maps:keys(Positions), Question, Left)),
    [{Pid, call_result(maps:get(Target, Answers))} || {{Pid, _} = Target, _} <- Asked].

%% Neighbours with the same codec, such as the members of a group, share its position.
number_codecs([], Positions, _Count, Codecs) ->
    {maps:from_list(lists:reverse(Positions)), list_to_tuple(lists:reverse(Codecs))};
number_codecs([{Target, Codec} | Asked], Positions, Count, [Codec | _] = Codecs) ->
    number_codecs(Asked, [{Target, Count} | Positions], Count, Codecs);
number_codecs([{_, Codec} | _] = Asked, Positions, Count, Codecs) ->
    number_codecs(Asked, Positions, Count + 1, [Codec | Codecs]).

question(Positions, Codecs, Make, Correlation) ->
    {fun(Target, Ref) ->
             Codec = element(maps:get(Target, Positions), Codecs),
             request(Make(Target, Codec, remora_reply:address(Ref, Correlation)))
     end,
     fun({?REPLY, Ref, Answer}) -> {Ref, Answer};
        (_) -> no
     end}.

-spec call_server(pid(), term(), integer()) -> {ok, term()} | {error, term()}.
call_server(Pid, Request, Ms) -> call_result(remora_messaging:call(Pid, Request, remora_time:limited(Ms))).

call_result({ok, _} = Ok) -> Ok;
call_result({error, timeout}) -> {error, call_timeout};
call_result({error, {too_large, Bytes, Max}}) -> {error, {call_too_large, Bytes, Max}};
call_result({error, {call_missing_variant, _}} = Error) -> Error;
call_result({error, {nodedown, _}}) -> {error, {call_down, <<"noconnection">>}};
call_result({error, {exit, Reason}}) -> {error, {call_down, down_reason(Reason)}};
call_result({error, Reason}) -> {error, {call_down, down_reason(Reason)}}.

-spec actor_pid(pid()) -> {ok, pid()} | {error, term()}.
actor_pid(Pid) -> call_result(hd(remora_relay:owners([Pid], remora_state:call_timeout()))).

down_reason({remora_call_failed, Why}) -> text(Why);
down_reason(Reason) -> shown(Reason).

%% ---- remote_call ----------------------------------------------------------------------------------------------------

%% In the time of a call (with_call_timeout).
-spec rpc(text(), text(), text(), [term()]) -> {ok, term()} | {error, term()}.
rpc(Node, Module, Function, Args) -> rpc(Node, Module, Function, Args, remora_state:call_timeout()).

-spec rpc(text(), text(), text(), [term()], integer()) -> {ok, term()} | {error, term()}.
rpc(Node, Module, Function, Args, Ms) ->
    with_target(Node, Module, Function,
                fun([N, M, F]) -> rpc_result(Node, remora_rpc:call(N, M, F, Args, remora_time:limited(Ms))) end).

-spec rpc_cast(text(), text(), text(), [term()]) -> {ok, nil} | {error, term()}.
rpc_cast(Node, Module, Function, Args) ->
    with_target(Node, Module, Function, fun([N, M, F]) -> rpc_result(Node, done(remora_rpc:cast(N, M, F, Args))) end).

with_target(Node, Module, Function, Fun) ->
    case {remora_atoms:find(Node), remora_atoms:find(Module), remora_atoms:find(Function)} of
        {{ok, N}, {ok, M}, {ok, F}} -> Fun([N, M, F]);
        _ ->
            learn(Module, Function),
            with_rpc_atoms([Node, Module, Function], Fun)
    end.

%% Those whose names cannot be said are not asked; the others all at once.
-spec rpc_multicall([text()], text(), text(), [term()], integer()) -> [{answer, text(), {ok, term()} | {error, term()}}].
rpc_multicall(Names, Module, Function, Args, Ms) ->
    learn(Module, Function),
    Nodes = [{Name, remora_atoms:to_atom(Name)} || Name <- Names],
    Known = [Node || {_, {ok, Node}} <- Nodes],
    Asked = with_rpc_atoms([Module, Function],
                           fun([M, F]) -> {ok, remora_rpc:multicall(Known, M, F, Args, remora_time:limited(Ms))} end),
    case Asked of
        {ok, Results} -> merged(Nodes, Results);
        {error, _} = Error -> [{answer, Name, Error} || Name <- Names]
    end.

merged([], []) -> [];
merged([{Name, {ok, _}} | Nodes], [Result | Results]) -> [{answer, Name, rpc_result(Name, Result)} | merged(Nodes, Results)];
merged([{Name, {error, Reason}} | Nodes], Results) -> [{answer, Name, {error, rpc_atom_error(Reason)}} | merged(Nodes, Results)].

rpc_result(_, {ok, _} = Ok) -> Ok;
rpc_result(Node, {error, Reason}) -> {error, rpc_error(Node, Reason)}.

rpc_error(_, timeout) -> rpc_timeout;
rpc_error(Node, {nodedown, _}) -> {rpc_node_down, Node};
rpc_error(_, {undef, {M, F, A}}) -> {rpc_undefined, text(M), text(F), A};
rpc_error(_, {raised, Class, Reason}) -> {rpc_raised, raised(Class), shown(Reason)};
rpc_error(_, {badrpc, Reason}) -> {rpc_bad_rpc, shown(Reason)};
rpc_error(_, {too_large, Bytes, Max}) -> {rpc_too_large, Bytes, Max};
rpc_error(_, not_running) -> {unavailable, not_running};
rpc_error(_, Reason) -> {rpc_bad_rpc, shown(Reason)}.

raised(error) -> raised_error;
raised(exit) -> raised_exit;
raised(throw) -> raised_throw.

%% A module of this build may not be loaded yet, and then its names are no atoms.
learn(Module, Function) ->
    case {remora_atoms:existing(Module), remora_atoms:existing(Function)} of
        {{ok, _}, {ok, _}} -> ok;
        _ -> remora_atoms:learn_module(Module)
    end.

with_rpc_atoms(Texts, Fun) -> with_atoms(Texts, fun rpc_atom_error/1, Fun).

rpc_atom_error(Reason) ->
    case atom_error(Reason) of
        {no_such_atom, Text} -> {rpc_no_such_atom, Text};
        {atom_budget_spent, Max} -> {rpc_atom_budget_spent, Max}
    end.
