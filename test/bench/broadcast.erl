%% broadcast: the time of a broadcast of 1 KB on three VMs, until every member has the last one.
%% The baseline sends one message to a relay on each VM, as Phoenix.PubSub does. The ways take turns,
%% and each row is a median of all turns in five clusters. A speed compares two times of one turn,
%% because the machine's own speed drifts. `direct' reads the pg members and sends a copy to each.
%% `relay_waiting' is the baseline with an answer from each relay, which is the least that keeps the
%% default's order. `typed' members stand behind the relays of Gleam subjects, with a decoder that
%% checks the text as Gleam's does.
-module(broadcast).
-compile([export_all, nowarn_export_all]).

-define(LONG_MS, 300_000).
-define(TURNS, 11).
-define(CALLERS, [1, 16]).

%% The ratios differ more between clusters than within one, so each cluster has only a few turns.
main() ->
    Names = string:lexemes(os:getenv("BENCH_MODES", "visible hidden"), " ") -- ["plain"],
    Modes = lists:map(fun list_to_atom/1, Names),
    Medians = fresh_cluster:run_rounds(?MODULE, Modes, fun measure/2, []),
    [print({Mode, Group, Callers}, 3 * Each, Ways, maps:from_list(Medians))
     || Mode <- Modes, {Group, Each, _, Ways} <- groups(), Callers <- ?CALLERS],
    halt(0).

%% A group has its members on each VM, its messages in a turn, and its ways. The first is the baseline.
groups() ->
    Remora = [groups, scope, groups_no_wait, scope_no_wait],
    Plain = Remora ++ [phoenix || phoenix_paths() =/= []],
    [{small, 1, 4_800, [direct, relay | Plain]},
     {large, 1_000, 64, [relay, relay_waiting | Plain]},
     {typed, 1_000, 64, [relay | Remora]}].

phoenix_paths() -> string:lexemes(os:getenv("BENCH_PHOENIX", ""), " ").

measure(Mode, Vms) ->
    fresh_cluster:on_all(Vms, ?MODULE, boot, [phoenix_paths()]),
    lists:flatmap(fun(Group) -> measure(Mode, Vms, Group) end, groups()).

measure(Mode, Vms, {Group, Each, Messages, Ways}) ->
    Target = {Group, 3 * Each, [Node || #{node := Node} <- Vms]},
    [on(Vm, join, [Group, Each]) || Vm <- Vms],
    [Figure || Callers <- ?CALLERS,
               Times <- on(hd(Vms), turns, [Ways, Target, Callers, Messages div Callers]),
               Figure <- figures({Mode, Group, Callers}, Times)].

figures(Table, [{_, Baseline} | _] = Times) ->
    [{{Table, Way, us}, Us} || {Way, Us} <- Times]
        ++ [{{Table, Way, speed}, Baseline / Us} || {Way, Us} <- Times].

on(Vm, Function, Arguments) -> remora_ct:rcall(Vm, ?MODULE, Function, Arguments, ?LONG_MS).

print({Mode, Group, Callers} = Table, Members, Ways, Medians) ->
    Rows = [{Way, maps:get({Table, Way, us}, Medians), maps:get({Table, Way, speed}, Medians)} || Way <- Ways],
    io:format("broadcast, ~s, ~s group of ~b, ~b callers~n", [Mode, Group, Members, Callers]),
    [bench:record(lists:concat([broadcast_, Mode, "_", Group, "_", Callers]), Way, Speed)
     || {Way, _, Speed} <- Rows],
    [io:format("  ~-15s ~8.1f us  speed ~.2fx~n", [Way, Us, Speed]) || {Way, Us, Speed} <- Rows].

boot([]) -> ok = remora_scope:start(rooms);
boot(Phoenix) ->
    ok = code:add_paths(Phoenix),
    {ok, _} = application:ensure_all_started(phoenix_pubsub),
    {ok, Supervisor} = 'Elixir.Phoenix.PubSub.Supervisor':start_link([{name, pubsub}]),
    unlink(Supervisor),
    boot([]).

join(Group, Count) ->
    Counter = spawn(fun() -> count(Count, #{}) end),
    Pids = [proc_lib:start(?MODULE, init_member, [Group, Counter]) || _ <- lists:seq(1, Count)],
    register(Group, spawn(fun() -> relay(Pids) end)).

relay(Pids) ->
    receive
        {confirm, Sender} -> Sender ! confirmed;
        Message -> [Pid ! Message || Pid <- Pids]
    end,
    relay(Pids).

init_member(Group, Counter) ->
    Self = self(),
    Decode = fun({_, _, Text} = Message) -> Text = unicode:characters_to_binary(Text), {ok, Message} end,
    Forward = {forward, Decode, fun(Message) -> Self ! Message, nil end},
    {ok, Member} = case Group of
                       typed -> remora_relay:door(Self, {group, "pg", "typed", Self}, Forward);
                       _ -> {ok, Self}
                   end,
    ok = remora_groups:join(Group, Member),
    ok = remora_scope:join(rooms, Group, Member),
    is_pid(whereis(pubsub)) andalso 'Elixir.Phoenix.PubSub':subscribe(pubsub, atom_to_binary(Group)),
    proc_lib:init_ack(Self),
    member(Counter).

member(Counter) ->
    receive {last, Sender, _} -> Counter ! Sender; _ -> ok end,
    member(Counter).

count(Members, Seen) ->
    receive Sender -> ok end,
    case maps:get(Sender, Seen, 0) + 1 of
        Members -> Sender ! done, count(Members, maps:remove(Sender, Seen));
        Count -> count(Members, Seen#{Sender => Count})
    end.

turns(Ways, {Group, Members, Nodes}, Callers, Messages) ->
    [ok = remora_time:await(fun() -> length(element(2, Read())) =:= Members end, ?LONG_MS)
     || Read <- [fun() -> remora_groups:members(Group) end,
                 fun() -> remora_scope:members(rooms, Group) end]],
    [[{Way, turn(fun(M) -> send(Way, Group, Nodes, M) end, Nodes, Callers, Messages)} || Way <- Ways]
     || _ <- lists:seq(1, ?TURNS)].

turn(Send, Nodes, Callers, Messages) ->
    Text = binary:copy(<<"x">>, 1_000),
    Run = fun() ->
                  [Send({news, N, Text}) || N <- lists:seq(2, Messages)],
                  Send({last, self(), Text}),
                  [receive done -> ok end || _ <- Nodes]
          end,
    {Us, _} = timer:tc(fun() ->
                               [receive {'DOWN', Ref, _, _, Reason} -> normal = Reason end
                                || {_, Ref} <- [spawn_monitor(Run) || _ <- lists:seq(1, Callers)]]
                       end),
    Us / (Callers * Messages).

send(direct, Group, _, M) ->
    ok = remora_messaging:check_size(M),
    [Pid ! M || Pid <- element(2, remora_groups:members(Group))];
send(relay, Group, Nodes, M) -> [{Group, Node} ! M || Node <- Nodes];
send(relay_waiting, Group, Nodes, M) ->
    [{Group, Node} ! Each || Node <- Nodes, Each <- [M, {confirm, self()}]],
    [receive confirmed -> ok end || _ <- Nodes];
send(phoenix, Group, _, M) -> ok = 'Elixir.Phoenix.PubSub':broadcast(pubsub, atom_to_binary(Group), M);
send(groups, Group, _, M) -> {ok, _} = remora_groups:broadcast(Group, M);
send(scope, Group, _, M) -> {ok, _} = remora_scope:broadcast(rooms, Group, M);
send(groups_no_wait, Group, _, M) -> {ok, _} = remora_groups:broadcast(pg, Group, M, #{wait => false});
send(scope_no_wait, Group, _, M) -> {ok, _} = remora_scope:broadcast(rooms, Group, M, #{wait => false}).
