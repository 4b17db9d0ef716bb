%% mailbox_SUITE: a process that has fallen behind pays no more for an operation than an idle one.
%%
%% mailbox_calls has the table of operations. The VM charges a reduction for each message that a
%% `receive' looks at, so one pass over the mailbox stands out from every other difference.
-module(mailbox_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).
-import(remora_ct, [rcall/4, run/3]).

-define(WAIT, 120_000).
-define(BACKLOG, 20_000).
-define(TOLERANCE, (?BACKLOG div 2)).
-define(ROUNDS_MAX, 3). % A garbage collection can fall into any one call.

all() -> [every_function_is_called_or_exempt | remora_ct:all()].
groups() -> remora_ct:groups([a_scan_is_noticed, calls_ignore_the_mailbox]).
suite() -> [{timetrap, {minutes, 10}}].
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).
end_per_suite(Config) -> remora_ct:stop_suite(Config).
end_per_group(_, Config) -> remora_ct:stop_group(Config).

init_per_group(Group, Before) ->
    Peer = shim_ct:peer_opts(?MODULE, [mailbox_calls]),
    Config = remora_ct:start_group(Group, Before, [Peer, Peer]),
    [Near, Far] = Vms = remora_ct:peers(Config),
    %% Long leases keep the turns of singletons and shards on a busy machine.
    Options = #{election => #{cluster_size => 2, name_lease => 20_000}, membership => #{},
                call_timeout => ?WAIT, discovery => #{sources => [{nodes, [Node || #{node := Node} <- Vms]}]}},
    [{ok, _} = shim_ct:start(Vm, Options) || Vm <- Vms],
    shim_ct:await_global(Vms),
    ok = run(Far, fun mailbox_calls:start_far/0, ?WAIT),
    Service = shim_ct:reachable_from(Near, native_SUITE:support("unruly_service")),
    ok = run(Near, fun() -> mailbox_calls:start_near(Service) end, ?WAIT),
    Config.

every_function_is_called_or_exempt(_Config) ->
    Called = [{Module, Function, arity(Args)}
              || {Module, Function, Args, _} <- mailbox_calls:rows(mailbox_calls:placeholders())],
    Exempt = [{Module, Function, Arity}
              || {_Reason, Modules} <- mailbox_calls:exempt(), {Module, Functions} <- Modules,
                 {Function, Arity} <- parse_functions(Functions)],
    Public = lists:usort(listed_functions() ++ gleam_bindings()),
    ?assertEqual([], (Public -- Called) -- Exempt),
    ?assertEqual([], Exempt -- (Public -- Called)).

arity({from_last, Arity, _}) -> Arity;
arity(Args) -> length(Args).

parse_functions(Text) ->
    [{list_to_atom(Name), list_to_integer(Arity)}
     || Function <- string:lexemes(Text, " "), [Name, Arity] <- [string:split(Function, "/")]].

listed_functions() ->
    [{list_to_atom(Module), Function, Arity}
     || [Module, Text] <- matches("../compat/api.txt", "^erlang (\\w+) function (\\S+)$"),
        {Function, Arity} <- parse_functions(Text)].

%% The Gleam API waits only in its external functions, which are Erlang's.
gleam_bindings() ->
    Sources = filelib:wildcard("../../erl/src/**/*.gleam", here()),
    Find = fun(Pattern) -> lists:append([matches(Source, Pattern) || Source <- Sources]) end,
    ?assertEqual([], Find("^(?!\\s*//).*\\b(process|actor)\\.(receive|call|selector_receive)")),
    Externals = Find("@external\\(erlang, \"(remora\\w*)\", \"(\\w+)\"\\)"),
    ?assertNotEqual([], Externals),
    [{Module, Function, Arity}
     || [ModuleName, Name] <- Externals, Module <- [list_to_atom(ModuleName)],
        {Function, Arity} <- Module:module_info(exports), atom_to_list(Function) =:= Name].

matches(File, Pattern) ->
    {ok, Text} = file:read_file(filename:join(here(), File)),
    case re:run(Text, Pattern, [global, multiline, {capture, all_but_first, list}]) of
        {match, Matches} -> Matches;
        nomatch -> []
    end.

here() -> filename:dirname(proplists:get_value(source, ?MODULE:module_info(compile))).

a_scan_is_noticed(Config) ->
    Rows = fun() -> [{erlang, self, [], success}, {?MODULE, scan, [], success}] end,
    ?assertMatch([{{2, ?MODULE, scan}, _, _}], run(remora_ct:peer(1, Config), fun() -> growing(Rows) end, ?WAIT)).

scan() -> receive never -> ok after 0 -> ok end.

calls_ignore_the_mailbox(Config) ->
    [Near, #{node := Far}] = remora_ct:peers(Config),
    Rows = fun() -> mailbox_calls:rows(mailbox_calls:world(Far)) end,
    ?assertEqual([], run(Near, fun() -> growing(Rows) end, 4 * ?WAIT)).

%% Returns the rows that cost more beside the backlog in every round, with both counts.
growing(Rows) ->
    _LoadsTheCode = costs(Rows, 0),
    growing(Rows, costs(Rows, 0), costs(Rows, ?BACKLOG), ?ROUNDS_MAX - 1).

growing(Rows, Empty, Full, RoundsLeft) ->
    Growing = [{Row, map_get(Row, Empty), Cost}
               || {Row, Cost} <- lists:sort(maps:to_list(Full)), Cost > map_get(Row, Empty) + ?TOLERANCE],
    case Growing =:= [] orelse RoundsLeft =:= 0 of
        true ->
            Growing;
        false ->
            Least = maps:merge_with(fun(_, A, B) -> min(A, B) end, Full, costs(Rows, ?BACKLOG)),
            growing(Rows, Empty, Least, RoundsLeft - 1)
    end.

costs(Rows, Backlog) ->
    {_, Monitor} = spawn_monitor(fun() -> exit({costs, measure_all(Rows(), Backlog)}) end),
    receive
        {'DOWN', Monitor, process, _, {costs, Costs}} -> Costs;
        {'DOWN', Monitor, process, _, Reason} -> error(Reason)
    end.

measure_all(Rows, Backlog) ->
    Work = [{work, N} || N <- lists:seq(1, Backlog)],
    lists:foreach(fun(Message) -> self() ! Message end, Work),
    ok = scan(),
    {Costs, _} = lists:mapfoldl(fun measure/2, none, lists:enumerate(Rows)),
    {messages, Messages} = process_info(self(), messages),
    ?assert(lists:prefix(Work, Messages)),
    ?assertEqual([], lists:filter(fun is_stray_reply/1, Messages)),
    maps:from_list(Costs).

measure({Number, {Module, Function, {from_last, _, MakeArgs}, Expected}}, Last) ->
    measure({Number, {Module, Function, MakeArgs(Last), Expected}}, Last);
measure({Number, {Module, Function, Args, Expected}}, _Last) ->
    true = garbage_collect(self(), [{type, minor}]), % One inside the call would count like a scan.
    {reductions, Before} = process_info(self(), reductions),
    Result = try apply(Module, Function, Args) catch error:{erpc, Why} -> {error, Why} end,
    {reductions, After} = process_info(self(), reductions),
    ?assertEqual({Module, Function, Expected}, {Module, Function, outcome(Result)}),
    {{{Number, Module, Function}, After - Before}, Result}.

%% A call that fails by mistake would skip the wait that it is there to measure.
outcome({error, {_IsDelivered, timeout}}) -> {error, timeout};
outcome({error, _} = Error) -> Error;
outcome([{error, _} = Error | _]) -> Error;
outcome(no) -> {error, no};
outcome(_) -> success.

is_stray_reply({_Tag, _Monitor, process, _, _}) -> true;
is_stray_reply({[_ | _], _Reply}) -> true;
is_stray_reply(_) -> false.
