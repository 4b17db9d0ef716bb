%%% @doc What every process of this VM may read without asking anybody: whether a companion runs, which one, and the
%%% mirror's tables.
%%%
%%% The shape is that of pg's table: one process writes (`remora_store'; the row of the companion: `remora_server'),
%%% everybody reads. A few numbers sit in one atomics array, so the common question "is it there?" costs no lookup:
%%%
%%%   up        1 while a companion answers, the mirror has all that it has, and the log is replayed; 0 when not;
%%%             2 when not, and it is not yet told why
%%%   backlog   1 while the companion has not acknowledged the whole log
%%%   version   how far the mirror is (remora_write compares it with the version of an answer)
%%%   notified  the version whose name events remora_store has sent to the subscribers
%%%   shared    1 while processes share messages to the companion (remora_line)
%%%   turn      since when one process asks alone, in ms of the system's time; 0: none does
%%%   health    whether the companion answers this VM's beats (remora_silence)
%%%   epoch     counts the connections to a companion; a version means something only within one
%%%
%%% Every lookup reads mode/0 and shares_global/0, so each is a persistent term, which is faster still. To replace an atom
%%% there causes no global collection.
%%%
%%% Callers reach the companion only between live/0 and down/0. Nobody is told here: the writer says so to others
%%% (remora_presence).
%%%
%%% remora_info belongs to the supervisor, and outlives each of its children. The other tables
%%% belong to remora_table_heir, and also outlive a restart of the supervisor.
%%% @private
-module(remora_state).

-export([create/1, kept_tables/0, create_kept_tables/0]).
-export([is_running/0, stopped/0, has_backlog/0, set_backlog/1, is_standalone/0, set_hidden/1, is_hidden/0, mode/0]).
-export([open/3, live/0, lost/0, down/0, was_live/0]).
-export([is_up/0, companion/0, line/0, call_timeout/0, epoch/0, version/0, set_version/1]).
-export([notified_version/0, set_notified_version/1]).
-export([health/0, set_health/1, is_responsive/0, solitude/0, last_lease/0, set_solitude/1]).
-export([shared/0, set_shared/1, take_turn/2, give_back_turn/1]).
-export([read_service/2, beats/0, set_beats/1, shares_global/0, set_shares_global/1, newcomers/0, set_newcomers/1]).
-export([names_in_doubt_until/0, set_names_in_doubt_until/1]).
-export([discovery/0, set_discovery/1, incarnation/0, is_first_time/1, was_asked/1]).
-export([first_round/0, set_first_round/1, early_names/0, set_early_names/1, name_doubts/0, set_name_doubts/1]).
-export([has_cluster_names/0, set_has_cluster_names/0, dialled_companion/0, set_dialled_companion/1]).
-export([companion_always_dials/0, set_companion_always_dials/1]).
-export([set_vm_stopping/0, is_vm_stopping/0, has_stopped/0]).
-export([subscriptions/1, set_subscriptions/2]).

-export_type([solitude/0]).

%% While the companion is `alone', no other node can take its names. `{until, Ms}' is a last lease
%% for all of them, on remora_lease_clock, after such a companion has hung, ended or met
%% another node.
-type solitude() :: shared | alone | {until, integer()}.

%% Every read calls this.
-compile({inline, [number/1]}).

-define(UP, 1).
-define(VERSION, 2).
-define(EPOCH, 3).
-define(SHARED, 4).
-define(TURN, 5).
-define(BACKLOG, 6).
-define(HEALTH, 7).
-define(SCOPE_SUBSCRIPTIONS, 8).
-define(ALWAYS_DIALS, 9).
-define(GROUP_SUBSCRIPTIONS, 10).
-define(NOTIFIED_VERSION, 11).
-define(CALL_TIMEOUT, 12).

-define(MODE, remora_state_mode).
-define(DIALLED, remora_state_dialled_companion).
-define(SHARES_GLOBAL, remora_state_shares_global).

-define(DOWN, 0).
-define(LIVE, 1).
-define(LOST, 2).

%% @doc Makes the table of one start; the caller owns it.
-spec create(CallTimeout :: pos_integer()) -> ok.
create(CallTimeout) ->
    remora_info = ets:new(remora_info, [set, public, named_table, {read_concurrency, true}]), % rows of what is said below
    persistent_term:get(?MODULE, none) =:= none andalso persistent_term:put(?MODULE, atomics:new(?CALL_TIMEOUT, [{signed, false}])),
    ok = stopped(),
    ok = set_shares_global(false),
    ok = atomics:put(numbers(), ?UP, ?DOWN),
    ok = set_health(answering),
    atomics:put(numbers(), ?CALL_TIMEOUT, CallTimeout).

-spec companion_always_dials() -> boolean().
companion_always_dials() -> number(?ALWAYS_DIALS) =/= 0.

-spec set_companion_always_dials(boolean()) -> ok.
set_companion_always_dials(Dials) -> set_flag(?ALWAYS_DIALS, Dials).

-spec kept_tables() -> [atom()].
kept_tables() -> [Table || {Table, _} <- kept()].

-spec create_kept_tables() -> ok.
create_kept_tables() ->
    lists:foreach(fun({Table, Type}) -> ets:new(Table, [Type, public, named_table, {read_concurrency, true}]) end, kept()).

kept() ->
    [{remora_names, set},                 % {Name, Pid}
     {remora_groups, set},                % see remora_pg_rows and remora_scope_tables
     {remora_group_snapshots, set},       % see remora_pg_journal
     {remora_group_changes, set},         % the same
     {remora_kept_members, set},          % see remora_unheard
     {remora_kept_names, set},            % the same
     {remora_displaced, set},             % see remora_own_names
     {remora_released, set},              %
     {remora_stamps, set},                % see remora_stamps
     {remora_scopes, set},                % {Scope}
     {remora_nodes, set},                 % {Node, visible | hidden}
     {remora_members, set},               % {Node, Status, Incarnation, Map, LearntMs}
     {remora_services, set},              % membership and election, see remora_services
     {remora_desired, set},               % see remora_rows
     {remora_pg, set},                    % see remora_pg
     {remora_scope_names, set},           % native scopes, see remora_scopes
     {remora_scope_members, ordered_set}, %
     {remora_native, set},                %
     {remora_relays, ordered_set},        % see remora_relay_index
     {remora_subscription_pages, ordered_set},    % see remora_subscription_rows
     {remora_subscription_prefixes, ordered_set}, % the same
     %% {Topic, Ref, Pid}. No row is there twice, and a bag would compare a new one with all others of its topic.
     {remora_subscriptions, duplicate_bag}].

%% @doc True also while the companion restarts.
-spec is_running() -> boolean().
is_running() -> persistent_term:get(?MODE, stopped) =/= stopped.

%% @doc Beside a hidden companion, this VM uses its own `global' and `pg', and calls functions by itself.
-spec mode() -> stopped | visible | hidden.
mode() -> persistent_term:get(?MODE, stopped).

%% @doc It takes effect with live/0.
-spec set_hidden(boolean()) -> ok.
set_hidden(IsHidden) ->
    true = ets:insert(remora_info, {hidden, IsHidden}),
    ok.

%% @doc Unlike mode/0, it already describes the companion that is being connected.
-spec is_hidden() -> boolean().
is_hidden() -> info(hidden, false).

-spec stopped() -> ok.
stopped() -> persistent_term:put(?MODE, stopped).

-spec has_backlog() -> boolean().
has_backlog() -> number(?BACKLOG) =:= 1.

-spec set_backlog(boolean()) -> ok.
set_backlog(Any) -> set_flag(?BACKLOG, Any).

%% @doc Without any, a change in a native scope or a pg scope needs no search for its subscribers.
-spec subscriptions(native | pg) -> non_neg_integer().
subscriptions(native) -> number(?SCOPE_SUBSCRIPTIONS);
subscriptions(pg) -> number(?GROUP_SUBSCRIPTIONS).

-spec set_subscriptions(native | pg, non_neg_integer()) -> ok.
set_subscriptions(native, Count) -> atomics:put(numbers(), ?SCOPE_SUBSCRIPTIONS, Count);
set_subscriptions(pg, Count) -> atomics:put(numbers(), ?GROUP_SUBSCRIPTIONS, Count).

-spec is_standalone() -> boolean().
is_standalone() -> info(companion, undefined) =:= nonode@nohost.

%% @doc A companion answers; it is not yet for everybody.
-spec open(node(), Creation :: non_neg_integer(), Line :: pid()) -> ok.
open(Node, Creation, Line) ->
    true = ets:insert(remora_info, [{companion, Node, Line}, {incarnation, {Node, Creation}}]),
    ok = set_version(0),
    ok = set_notified_version(0),
    atomics:add(numbers(), ?EPOCH, 1).

%% @doc From here on callers reach it, and reads are answered. False: it was so already.
-spec live() -> boolean().
live() ->
    true = ets:insert(remora_info, {was_live, true}),
    ok = persistent_term:put(?MODE, case is_hidden() of true -> hidden; false -> visible end),
    atomics:exchange(numbers(), ?UP, ?LIVE) =/= ?LIVE.

%% @doc Has one ever been, since the supervisor was started?
-spec was_live() -> boolean().
was_live() -> info(was_live, false).

%% @doc It does not answer any more. Why is known soon: then down/0 follows.
-spec lost() -> ok.
lost() ->
    _ = atomics:compare_exchange(numbers(), ?UP, ?LIVE, ?LOST),
    ok.

%% @doc False: it was so already.
-spec down() -> boolean().
down() ->
    case persistent_term:get(?MODULE, none) of
        none -> false;
        Numbers -> atomics:exchange(Numbers, ?UP, ?DOWN) =/= ?DOWN
    end.

-spec is_up() -> boolean().
is_up() ->
    case persistent_term:get(?MODULE, none) of
        none -> false;
        Numbers -> atomics:get(Numbers, ?UP) =:= ?LIVE
    end.

-spec health() -> answering | silent | hung.
health() -> element(number(?HEALTH) + 1, {answering, silent, hung}).

-spec set_health(answering | silent | hung) -> ok.
set_health(Health) ->
    atomics:put(numbers(), ?HEALTH, map_get(Health, #{answering => 0, silent => 1, hung => 2})).

-spec solitude() -> solitude().
solitude() ->
    case {info(solitude, shared), is_up()} of
        {{alone, _}, true} -> alone;
        _ -> last_lease()
    end.

%% @doc What is left if the companion's solitude ends now.
-spec last_lease() -> shared | {until, integer()}.
last_lease() ->
    case info(solitude, shared) of
        shared -> shared;
        {_, Until} -> {until, Until}
    end.

-spec set_solitude(shared | {alone | until, LastLease :: integer()}) -> ok.
set_solitude(Solitude) -> set_info(solitude, Solitude).

%% @doc Whether a request that is sent now can expect an answer.
-spec is_responsive() -> boolean().
is_responsive() -> is_up() andalso health() =:= answering.

%% @doc What Read finds in the tables of a service, while that runs.
-spec read_service(membership | election, fun(() -> Answer)) -> Answer | {error, not_started | not_running}.
read_service(Service, Read) ->
    try {is_running(), ets:member(remora_services, Service)} of
        {true, true} -> Read();
        {true, false} -> {error, not_started};
        {false, _} -> {error, not_running}
    catch error:badarg -> {error, not_running} % the tables are gone
    end.

%% @doc The companion's node, when it runs.
-spec companion() -> node() | undefined.
companion() ->
    case is_up() of
        true -> info(companion, undefined);
        false -> undefined
    end.

%% @doc The same with its remora_line.
-spec line() -> {node(), Line :: pid()} | undefined.
line() ->
    try is_up() andalso ets:lookup(remora_info, companion) of
        [{_, Node, Line}] -> {Node, Line};
        _ -> undefined
    catch error:badarg -> undefined
    end.

-spec call_timeout() -> timeout().
call_timeout() ->
    case number(?CALL_TIMEOUT) of
        0 -> 5_000; % remora was never started.
        Ms -> Ms
    end.

-spec epoch() -> non_neg_integer().
epoch() -> number(?EPOCH).

-spec version() -> non_neg_integer().
version() -> number(?VERSION).

-spec set_version(non_neg_integer()) -> ok.
set_version(Version) -> atomics:put(numbers(), ?VERSION, Version).

-spec notified_version() -> non_neg_integer().
notified_version() -> number(?NOTIFIED_VERSION).

-spec set_notified_version(non_neg_integer()) -> ok.
set_notified_version(Version) -> atomics:put(numbers(), ?NOTIFIED_VERSION, Version).

-spec shared() -> boolean().
shared() -> atomics:get(numbers(), ?SHARED) =:= 1.

-spec set_shared(boolean()) -> ok.
set_shared(Shared) -> set_flag(?SHARED, Shared).

set_flag(Which, true) -> atomics:put(numbers(), Which, 1);
set_flag(Which, false) -> atomics:put(numbers(), Which, 0).

%% @doc False: another process has it, for less than MaxMs.
-spec take_turn(Now :: pos_integer(), MaxMs :: pos_integer()) -> boolean().
take_turn(Now, MaxMs) ->
    Since = atomics:get(numbers(), ?TURN),
    Since + MaxMs =< Now andalso atomics:compare_exchange(numbers(), ?TURN, Since, Now) =:= ok.

%% @doc Of take_turn/2, unless another process has taken it since.
-spec give_back_turn(Now :: pos_integer()) -> ok.
give_back_turn(Now) ->
    _ = atomics:compare_exchange(numbers(), ?TURN, Now, 0),
    ok.

%% @doc What this VM wants of discovery, beside its options: kept for a new companion, and a new remora_discovery.
%% `new': its options were not yet told to a companion.
-spec discovery() -> new | running | paused | shut_down.
discovery() -> info(discovery, new).

-spec set_discovery(running | paused | shut_down) -> ok.
set_discovery(Wanted) -> set_info(discovery, Wanted).

%% @doc What remora_beat keeps through its restarts.
-spec beats() -> term().
beats() -> info(beats, none).

-spec set_beats(term()) -> ok.
set_beats(Beats) ->
    true = ets:insert(remora_info, {beats, Beats}),
    ok.

%% @doc Whether this VM's own `global' has the cluster's names. Otherwise only its companion does.
-spec shares_global() -> boolean().
shares_global() -> persistent_term:get(?SHARES_GLOBAL, false).

-spec set_shares_global(boolean()) -> ok.
set_shares_global(Shares) -> persistent_term:put(?SHARES_GLOBAL, Shares).

%% @doc Whether registrations have stopped waiting for the cluster's names (remora_join_core).
-spec has_cluster_names() -> boolean().
has_cluster_names() -> info(has_cluster_names, false).

-spec set_has_cluster_names() -> ok.
set_has_cluster_names() -> set_info(has_cluster_names, true).

%% @doc The names that may have to give way at a join, although this VM is not early.
-spec name_doubts() -> map().
name_doubts() -> info(name_doubts, #{}).

-spec set_name_doubts(map()) -> ok.
set_name_doubts(Doubts) -> set_info(name_doubts, Doubts).

%% @doc It is set before this VM connects to its companion, because `global' may hear of that node at once.
-spec dialled_companion() -> node().
dialled_companion() -> persistent_term:get(?DIALLED, none).

-spec set_dialled_companion(node()) -> ok.
set_dialled_companion(Node) -> persistent_term:put(?DIALLED, Node).

%% @doc Whether discovery has yet to look for the other nodes for the first time.
-spec first_round() -> none | running | over.
first_round() -> info(first_round, none).

-spec set_first_round(running | over) -> ok.
set_first_round(State) -> set_info(first_round, State).

%% @doc When this VM first registered a name, in the system's time, for as long as it is early (remora_join_core).
%% Other VMs ask this, also those of other releases.
-spec early_names() -> none | {since, Ms :: integer()} | joined.
early_names() -> info(early_names, none).

-spec set_early_names({since, integer()} | joined) -> ok.
set_early_names({since, _} = Since) ->
    try ets:insert_new(remora_info, {early_names, Since}) of _ -> ok
    catch error:badarg -> ok
    end;
set_early_names(joined) -> set_info(early_names, joined).

%% @doc The nodes that have connected so recently that their global names may not have been compared yet.
-spec newcomers() -> ordsets:ordset(node()).
newcomers() -> info(newcomers, []).

-spec set_newcomers(ordsets:ordset(node())) -> ok.
set_newcomers(Nodes) ->
    true = ets:insert(remora_info, {newcomers, Nodes}),
    ok.

%% @doc After a loss, this VM may lack global names of any member until then.
-spec names_in_doubt_until() -> remora_time:deadline().
names_in_doubt_until() -> info(names_in_doubt_until, remora_time:deadline(0)).

-spec set_names_in_doubt_until(remora_time:deadline()) -> ok.
set_names_in_doubt_until(Deadline) -> set_info(names_in_doubt_until, Deadline).

%% @doc Which companion it is, or was last: another one knows nothing of what that one had learnt.
%% Other companions call this too, also those of other releases (cnode/hosts/election_survey.cpp).
-spec incarnation() -> {node(), Creation :: non_neg_integer()} | none.
incarnation() -> info(incarnation, none).

%% @doc Has nobody asked this since the supervisor was started?
-spec is_first_time(module()) -> boolean().
is_first_time(What) ->
    try ets:insert_new(remora_info, {{asked, What}})
    catch error:badarg -> false
    end.

%% @doc Has somebody? Other VMs ask this.
-spec was_asked(module()) -> boolean().
was_asked(What) ->
    try ets:member(remora_info, {asked, What})
    catch error:badarg -> false
    end.

%% @doc remora's handler of SIGTERM runs before OTP's, so `init' does not know yet that the VM stops.
-spec set_vm_stopping() -> ok.
set_vm_stopping() -> persistent_term:put({?MODULE, vm_stopping}, true).

-spec is_vm_stopping() -> boolean().
is_vm_stopping() ->
    persistent_term:get({?MODULE, vm_stopping}, false) orelse element(1, init:get_status()) =:= stopping.

%% @doc Whether remora has run on this VM, and the VM goes on without it. `remora doctor' calls this.
-spec has_stopped() -> boolean().
has_stopped() -> epoch() > 0 andalso ets:whereis(remora_info) =:= undefined andalso not is_vm_stopping().

%% The tables are gone when the supervisor is.
info(Key, Default) ->
    try ets:lookup_element(remora_info, Key, 2)
    catch error:badarg -> Default
    end.

set_info(Key, Value) ->
    try ets:insert(remora_info, {Key, Value}) of true -> ok
    catch error:badarg -> ok
    end.

numbers() -> persistent_term:get(?MODULE).

%% 0 before the first start of this VM.
number(Which) ->
    case persistent_term:get(?MODULE, none) of
        none -> 0;
        Numbers -> atomics:get(Numbers, Which)
    end.
