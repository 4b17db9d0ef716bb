%%% @doc One leader among companions, by Raft's election: at most one in a term, none by a minority, and a token that
%%% only grows with each new one. Beside it named elections, as many as you like: which process of the cluster does
%%% this?
%%%
%%% ```
%%% {ok, _} = remora:start_link(#{election => #{cluster_size => 3}}),
%%% ok = remora_election:campaign(<<"billing">>),
%%% case remora_election:holds(<<"billing">>) of
%%%     {ok, _Token} -> do_the_work;
%%%     {error, _} -> somebody_else_does
%%% end.
%%% '''
%%%
%%% <ul>
%%% <li>Who votes: with `cluster_size' the leader chooses the voters. With `postgres_lease' or `kubernetes_lease' nobody
%%%     votes, and the holder of that external lease leads.
%%%     Otherwise the first voters are `voters', or as many nodes as `bootstrap_expect', and
%%%     {@link add_voter/1} and {@link remove_voter/1} change them. Until there are any: `not_configured'.</li>
%%% <li>Who leads is a companion, by its node name. Reads of this VM's copy ({@link current_leader/0}, {@link leader/1},
%%%     {@link current_term/0}) say who it was when last heard. {@link am_i_leader/0}, {@link fencing_token/0} and
%%%     {@link holds/1} ask the companion, and are true only while the leader lease or external lease is valid, or for
%%%     `holds' the name lease. The time that is left counts from before the call.</li>
%%% <li>A process may still be late: it may be stopped between the question and what it does. So send the token with
%%%     what it writes, and let the store refuse a token below one that it has seen.</li>
%%% <li>A VM that hangs loses what it leads and holds, after `name_lease' and at least 2 s. When the companion ends, all
%%%     that it led and that was held through it is over at once, and subscribers are told.</li>
%%% </ul>
%%%
%%% Options, of {@link start_service/1} and of `election' in {@link remora_options}: `cluster_size'; or `postgres_lease'
%%% (`{Name, Url}' or `{Name, Query}', see the page about the PostgreSQL lease); or `kubernetes_lease'
%%% (`"NAME"' or `"NAMESPACE/NAME"') with `kubernetes_lease_duration' (15,000 ms) and, outside a pod, `kubernetes_server',
%%% `kubernetes_token_file' and `kubernetes_ca_file'; or `voters' (VMs or their companions) or `bootstrap_expect', with
%%% `state_dir' (term and vote are kept there; without one such a node is an observer). Then `observer' (never votes),
%%% `priority' (1; 0 never stands, and a leader hands over to a greater one); in ms `heartbeat' (100), `timeout_min'
%%% and `timeout_max' (500 and 1,000), `lease' (the leader lease; three fifths of timeout_min),
%%% `name_lease' (2,000, or 7,000 with entities).
%%%
%%% Names of nodes and of elections are binaries: they come from the network, and no atom is made of them. Arguments
%%% may be atoms too. A companion that is started again is told what was started, and who campaigns.
-module(remora_election).

-export([start_service/0, start_service/1, stop_service/0]).
-export([elect/0, elect/1, current_leader/0, current_term/0, am_i_leader/0, fencing_token/0, check_token/1, status/0]).
-export([transfer/1, resign/0, add_voter/1, remove_voter/1, recover/0, force_recover/0]).
-export([campaign/1, campaign/2, resign/1, resign/2, leader/1, holds/1, holds/2, holds_until/3]).
-export([subscribe/0, subscribe/1, unsubscribe/1]).

-export_type([options/0, status/0, event/0, name_event/0, failure/0, error/0, token/0]).

-type text() :: unicode:chardata() | atom().
%% It runs one statement outside any transaction, and returns the one text column of each row.
-type query() :: fun((Sql :: binary(), Parameters :: [binary()]) ->
                         {ok, [binary()]} | {error, binary()}).
-type options() :: #{cluster_size => non_neg_integer(),
                     postgres_lease => {Name :: text(), Url :: unicode:chardata() | query()},
                     kubernetes_lease => text(),
                     kubernetes_lease_duration => pos_integer(),
                     kubernetes_server => unicode:chardata(),
                     kubernetes_token_file => file:name_all(),
                     kubernetes_ca_file => file:name_all(),
                     voters => [node() | unicode:chardata()],
                     bootstrap_expect => non_neg_integer(),
                     state_dir => file:name_all(),
                     observer => boolean(),
                     priority => non_neg_integer(),
                     heartbeat => pos_integer(),
                     timeout_min => pos_integer(),
                     timeout_max => pos_integer(),
                     lease => non_neg_integer(),
                     name_lease => pos_integer()}.
%% Greater with each new leader. Below 2^59, as long as no owner has raised it (`remora election raise'); always below
%% 2^63.
-type token() :: non_neg_integer().
-type status() :: #{role := unconfigured | observer | abstaining | follower | candidate | leader,
                    term := non_neg_integer(),
                    leader := binary() | none,
                    token := token(),
                    lease_left := non_neg_integer(), % ms of the own leadership
                    voters := [binary()],
                    version := non_neg_integer(),    % of the configuration
                    abstains := binary() | none,
                    why_no_leader => binary(),       % It is there when the cause is known.
                    lease_holder => binary()}.       % On a standby: the unconnected holder of the lease.
-type failure() :: not_configured | no_leader | not_leader | unknown_node | is_voter | not_voter | busy | too_many
                 | stale_token | unknown_token | stopped | not_campaigning | not_held
                 | automatic_voters | not_automatic | has_leader | node_runs.
-type error() :: not_started | badarg | timeout | not_running.
-type event() :: {leader, Node :: binary(), Term :: non_neg_integer(), token()}
               | {no_leader, Term :: non_neg_integer()}
               | {abstains, Why :: binary() | none}
               | started | stopped.
-type name_event() :: {led, Name :: binary(), Node :: binary(), token()}
                    | {unled, Name :: binary()}
                    | {held, Name :: binary(), pid(), token()}
                    | {unheld, Name :: binary(), pid()}
                    | {asked_back, Name :: binary(), pid()}. % its node drains: the process is to resign/1 soon

-define(NAME_MAX, 255).
-define(ELECTION_MAX_MS, 1_000). % as cnode/raft/types.hpp has it
-define(FORMING_PAUSE_MS, 20).

%% ---- starting -------------------------------------------------------------------------------------------------------

%% @equiv start_service(#{})
-spec start_service() -> ok | {error, remora_service_options:problem() | error()}.
start_service() -> start_service(#{}).

%% @doc Takes part from here on, also after a restart of the companion. When it runs, it runs with these options from
%% here on.
-spec start_service(options()) -> ok | {error, remora_service_options:problem() | error()}.
start_service(Given) ->
    case remora_service_options:check(election, Given) of
        {ok, Options} ->
            case remora_store:write({start, {service, election}, Options}) of
                {ok, ok} -> ok;
                {ok, {error, {option, Key, Text}}} when is_atom(Key), is_binary(Text) -> {error, {election_option, Key, Text}};
                {ok, Answer} -> failed(Answer);
                {error, _} = Error -> Error
            end;
        {error, _} = Error -> Error
    end.

%% @doc A leader hands over before; campaigns at this node end. It is not started after a restart either.
-spec stop_service() -> ok | {error, error()}.
stop_service() -> done(remora_store:write({stop, {service, election}})).

%% ---- the leader -----------------------------------------------------------------------------------------------------

%% @equiv elect(CallTimeout)
-spec elect() -> {ok, Node :: binary(), token()} | {error, failure() | error()}.
elect() -> elect(remora_state:call_timeout()).

%% @doc Who leads, after an election if there has to be one. `no_leader': there is none, as in a minority.
%% `not_configured': there are no voters. Where this VM has named them, it waits until they have agreed, for three
%% `timeout_max'.
-spec elect(timeout()) -> {ok, Node :: binary(), token()} | {error, failure() | error()}.
elect(Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    elect(Deadline, min(Deadline, remora_time:deadline(forming_ms(remora_rows:desired({service, election}))))).

forming_ms({ok, #{voters := [_ | _]} = Options}) -> 3 * maps:get(timeout_max, Options, ?ELECTION_MAX_MS);
forming_ms({ok, #{bootstrap_expect := N} = Options}) when N > 0 -> 3 * maps:get(timeout_max, Options, ?ELECTION_MAX_MS);
forming_ms({ok, Options}) when is_map_key(cluster_size, Options); is_map_key(kubernetes_lease, Options);
                               is_map_key(postgres_lease, Options) ->
    5 * maps:get(timeout_max, Options, ?ELECTION_MAX_MS);
forming_ms(_) -> 0.

elect(Deadline, Formed) ->
    case {elect_once(remora_time:left(Deadline)), remora_time:left(Formed)} of
        {{error, not_configured}, Left} when Left > ?FORMING_PAUSE_MS ->
            receive after ?FORMING_PAUSE_MS -> ok end,
            case elect(Deadline, Formed) of
                {error, timeout} -> {error, not_configured}; % as it was a moment ago
                Result -> Result
            end;
        {Result, _} -> Result
    end.

elect_once(Timeout) ->
    case remora_write:ask(remora_door:election(elect), Timeout) of
        {ok, {ok, Node, Token}} when is_binary(Node), is_integer(Token) -> {ok, Node, Token};
        {ok, {error, timeout}} -> {error, no_leader};
        {ok, Answer} -> failed(Answer);
        {error, _} = Error -> Error
    end.

%% @doc As far as this node knows. Where it knows of none, the companion is asked whether there can be one.
-spec current_leader() -> {ok, Node :: binary(), token()} | {error, no_leader | not_configured | error()}.
current_leader() ->
    read(fun() ->
             case ets:lookup(remora_services, leader) of
                 [{_, Node, _, Token}] when Node =/= none -> {ok, Node, Token};
                 _ -> known_leader(status())
             end
         end).

known_leader({ok, #{role := unconfigured}}) -> {error, not_configured};
known_leader({ok, #{leader := Node, token := Token}}) when is_binary(Node) -> {ok, Node, Token};
known_leader({ok, _}) -> {error, no_leader};
known_leader({error, _} = Error) -> Error.

%% @doc It grows with each election. 0 before the first.
-spec current_term() -> {ok, non_neg_integer()} | {error, error()}.
current_term() ->
    read(fun() ->
             case ets:lookup(remora_services, leader) of
                 [{_, _, Term, _}] -> {ok, Term};
                 [] ->
                     case status() of
                         {ok, #{term := Term}} -> {ok, Term};
                         {error, _} = Error -> Error
                     end
             end
         end).

%% @doc Does this VM's companion lead, and surely so at this moment? `false' for whatever reason.
-spec am_i_leader() -> boolean().
am_i_leader() ->
    case fencing_token() of
        {ok, _} -> true;
        {error, _} -> false
    end.

%% @doc The token of this node's leadership, while its leader lease or external lease is valid.
-spec fencing_token() -> {ok, token()} | {error, not_leader | error()}.
fencing_token() ->
    Asked = now_us(),
    case status() of
        {ok, #{role := leader, token := Token, lease_left := Left}} ->
            case is_over(Asked, Left) of
                false -> {ok, Token};
                true -> {error, not_leader}
            end;
        {ok, _} -> {error, not_leader};
        {error, _} = Error -> Error
    end.

%% What is left was said after the question: so counted from before it, it is never too long.
is_over(AskedUs, LeftMs) -> now_us() - AskedUs >= LeftMs * 1_000.

now_us() -> remora_lease_clock:now(microsecond).

%% @doc Is it the present leader's token? The leader is asked. `stale_token': of a former one. `unknown_token': of
%% none yet.
-spec check_token(token()) -> ok | {error, failure() | error()}.
check_token(Token) when is_integer(Token), Token >= 0 -> done(remora_door:call(remora_door:check_token(Token)));
check_token(_) -> {error, badarg}.

%% @doc What the companion says of it: it is asked.
-spec status() -> {ok, status()} | {error, error()}.
status() ->
    case remora_door:call(remora_door:election(status)) of
        {ok, {ok, #{role := Role, term := Term, leader := Leader, token := Token, lease_left := Left, voters := Voters,
                    version := Version} = Status}}
          when is_atom(Role), is_integer(Term), is_binary(Leader) orelse Leader =:= none, is_integer(Token), is_integer(Left),
               is_list(Voters), is_integer(Version) ->
            {ok, Status#{abstains => maps:get(abstains, Status, none)}};
        {ok, Answer} -> failed(Answer);
        {error, _} = Error -> Error
    end.

%% ---- changing it ----------------------------------------------------------------------------------------------------

%% @doc The leader is asked to hand over to another voter, which leads when this returns.
-spec transfer(node() | binary()) -> ok | {error, failure() | error()}.
transfer(To) -> to_node(To, fun remora_door:transfer/1).

%% @doc Of the leader itself, `not_leader' elsewhere: to the node that it thinks best.
-spec resign() -> ok | {error, failure() | error()}.
resign() -> done(remora_write:ask(remora_door:election(resign))).

%% @doc The leader is asked to. One change at a time; `busy' while another is under way.
-spec add_voter(node() | binary()) -> ok | {error, failure() | error()}.
add_voter(Node) -> to_node(Node, fun remora_door:add_voter/1).

%% @doc The leader is asked to.
-spec remove_voter(node() | binary()) -> ok | {error, failure() | error()}.
remove_voter(Node) -> to_node(Node, fun remora_door:remove_voter/1).

%% @doc After a majority of automatic voters is lost, this node begins a new cluster, and the connected nodes join it. Call it
%% only when the missing nodes have stopped: if they run behind a partition, both sides have a leader until they meet.
%% `node_runs': a listed node is seen to run.
-spec recover() -> ok | {error, failure() | error()}.
recover() -> recover(recover).

%% @doc As {@link recover/0}, even though a listed node is seen to run. If that node belongs to this application, each
%% singleton can run twice.
-spec force_recover() -> ok | {error, failure() | error()}.
force_recover() -> recover(force_recover).

recover(Request) ->
    case remora_write:ask(remora_door:election(Request)) of
        {ok, {ok, _Node, _Token}} -> ok;
        Other -> done(Other)
    end.

to_node(Node, Request) ->
    case name(Node) of
        {ok, Name} -> done(remora_write:ask(Request(Name)));
        error -> {error, badarg}
    end.

%% ---- named elections ------------------------------------------------------------------------------------------------

%% @equiv campaign(Name, self())
-spec campaign(text()) -> ok | {error, failure() | error()}.
campaign(Name) -> campaign(Name, self()).

%% @doc The process stands for the election of this name until it ends, {@link resign/1}, or the service is stopped;
%% also after a restart of the companion. It is no error when it does already. Subscribers are told when it
%% holds it; {@link holds/1} says so at any time. Of a name's candidates one holds it.
-spec campaign(text(), pid()) -> ok | {error, failure() | error()}.
campaign(Given, Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case name(Given) of
        {ok, Name} -> done(remora_store:write({start, {campaign, Name, Pid}, []}));
        error -> {error, badarg}
    end;
campaign(_, _) -> {error, badarg}.

%% @equiv resign(Name, self())
-spec resign(text()) -> ok | {error, failure() | error()}.
resign(Name) -> resign(Name, self()).

%% @doc The process does not stand any more, and gives back what it holds.
-spec resign(text(), pid()) -> ok | {error, failure() | error()}.
resign(Given, Pid) when is_pid(Pid) ->
    case name(Given) of
        {ok, Name} -> done(remora_store:write({stop, {campaign, Name, Pid}}));
        error -> {error, badarg}
    end;
resign(_, _) -> {error, badarg}.

%% @doc The companion through which it is held, and the token; as the leader last told.
-spec leader(text()) -> {ok, Node :: binary(), token()} | {error, no_leader | not_started | badarg | not_running}.
leader(Given) ->
    case name(Given) of
        {ok, Name} ->
            read(fun() ->
                     case ets:lookup(remora_services, {led, Name}) of
                         [{_, Node, Token}] -> {ok, Node, Token};
                         [] -> {error, no_leader}
                     end
                 end);
        error -> {error, badarg}
    end.

%% @equiv holds(Name, self())
-spec holds(text()) -> {ok, token()} | {error, not_held | error()}.
holds(Name) -> holds(Name, self()).

%% @doc Does the process hold the name, and surely so at this moment? The token for what it writes.
-spec holds(text(), pid()) -> {ok, token()} | {error, not_held | error()}.
holds(Given, Pid) when is_pid(Pid) ->
    case holds_until(Given, Pid, remora_state:call_timeout()) of
        {ok, Token, Until} ->
            case remora_lease_clock:now(millisecond) < Until of
                true -> {ok, Token};
                false -> {error, not_held}
            end;
        {error, _} = Error -> Error
    end;
holds(_, _) -> {error, badarg}.

%% @doc The same with the time until which that is sure, in ms of {@link remora_lease_clock}. After a late
%% answer that time has passed.
%% @private
-spec holds_until(text(), pid(), timeout()) -> {ok, token(), UntilMs :: integer()} | {error, not_held | error()}.
holds_until(Given, Pid, Timeout) ->
    case name(Given) of
        {ok, Name} ->
            Asked = now_us(),
            case remora_door:call(remora_door:holds(Name, Pid), Timeout) of
                {ok, {ok, Token, Left}} when is_integer(Token), is_integer(Left) ->
                    {ok, Token, Asked div 1_000 + Left};
                {ok, Answer} -> failed(Answer);
                {error, _} = Error -> Error
            end;
        error -> {error, badarg}
    end.

name(Given) ->
    case remora_text:word(Given) of
        {ok, Name} when Name =/= <<>>, byte_size(Name) =< ?NAME_MAX -> {ok, Name};
        _ -> error
    end.

%% ---- answers --------------------------------------------------------------------------------------------------------

read(Read) -> remora_state:read_service(election, Read).

done({ok, ok}) -> ok;
done({ok, Answer}) -> failed(Answer);
done({error, _} = Error) -> Error.

failed({error, Reason}) ->
    Known = [not_configured, no_leader, not_leader, unknown_node, is_voter, not_voter, busy, too_many, timeout, stale_token,
             unknown_token, stopped, not_campaigning, not_held, not_started, automatic_voters, not_automatic, has_leader,
             node_runs],
    case lists:member(Reason, Known) of
        true -> {error, Reason};
        false -> {error, badarg}
    end;
failed(_) -> {error, badarg}.

%% ---- changes --------------------------------------------------------------------------------------------------------

%% @doc The calling process gets `{remora_election, Ref, Event}' from here on, see event(). It outlives companions.
-spec subscribe() -> {ok, reference()} | {error, not_running}.
subscribe() -> remora_subscriptions:subscribe(leader, self()).

%% @doc Of a named election, see name_event(): its holder as the leader tells it, and the processes of this VM that
%% begin and cease to hold it.
-spec subscribe(text()) -> {ok, reference()} | {error, badarg | not_running}.
subscribe(Given) ->
    case name(Given) of
        {ok, Name} -> remora_subscriptions:subscribe({leader, Name}, self());
        error -> {error, badarg}
    end.

%% @doc No more of them. Those that are in the caller's mailbox are taken out.
-spec unsubscribe(reference()) -> ok | {error, not_running}.
unsubscribe(Ref) -> remora_subscriptions:unsubscribe(Ref).
