%%% @doc Takes the companion's place on a VM without a node name. It answers the same requests, for a cluster of one.
%%%
%%% Entries are in remora_store as always. With nobody else to ask, this process only has to consent: it registers global
%%% names in this VM's own `global', gives each named election to its oldest candidate, and gives all shards to this VM.
%%% @private
-module(remora_standalone).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(state, {
    stream = none :: {pid(), reference()} | none,
    version = 1 :: pos_integer(),
    changes = [] :: [term()], % Not sent yet, newest first.
    watched = #{} :: #{pid() => []},
    names = #{} :: #{term() => pid()},
    %% The first candidate holds the name, with this token.
    elections = #{} :: #{binary() => {remora_election:token(), [pid(), ...]}},
    token :: remora_election:token(),
    first_token :: remora_election:token(),
    running = #{{scope, pg} => []} :: #{{scope | native, atom()} | membership | election => []},
    metadata = #{} :: map()
}).

-define(NODE, <<"nonode@nohost">>).
-define(TOKEN_EPOCH_US, 1_735_689_600_000_000).
-define(LEASE_MS, 3_600_000).

%% @doc Options of the start that cannot apply here are named in the log.
-spec start_link(remora_options:options()) -> gen_server:start_ret().
start_link(#{binary := {standalone, Unused}}) ->
    Unused =/= [] andalso remora_log:own(notice, "this VM has no node name, so remora runs standalone and does not use ~0tp", [Unused]),
    gen_server:start_link({local, remora}, ?MODULE, [], []).

%% Nothing is on disk, so the clock makes tokens grow from one run to the next. It is the formula of automatic voters
%% (raft::term_at), so they also grow when the application becomes a cluster.
-spec init([]) -> {ok, #state{}}.
init([]) ->
    Token = max(1, ((os:system_time(microsecond) - ?TOKEN_EPOCH_US) bsl 20) div 100_000),
    {ok, start(election, #state{token = Token, first_token = Token})}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {noreply, #state{}}.
handle_call(mirror, {Pid, _} = From, #state{version = Version} = State) ->
    Ref = make_ref(),
    gen_server:reply(From, {ok, Ref}),
    Pid ! {remora_mirror, Ref, 0, Version, snapshot(State) ++ [synced]},
    {noreply, State#state{stream = {Pid, Ref}, changes = []}};
handle_call({calls, Calls}, From, Before) ->
    Answer = fun({Id, Request}, S) -> answer(Request, fun(Later) -> gen_server:reply(From, [{Id, Later}]) end, S) end,
    {Answers, State} = lists:mapfoldl(Answer, Before, Calls),
    Told = tell(State),
    gen_server:reply(From, [{Id, Now} || {{Id, _}, {now, Now}} <- lists:zip(Calls, Answers)]),
    {noreply, Told};
handle_call(Request, From, Before) ->
    {Answer, State} = answer(Request, fun(Later) -> gen_server:reply(From, Later) end, Before),
    Told = tell(State),
    _ = [gen_server:reply(From, Now) || {now, Now} <- [Answer]],
    {noreply, Told}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({'DOWN', _, process, Pid, _}, #state{watched = Watched, names = Names, elections = Elections} = State) ->
    Unnamed = lists:foldl(fun unname/2, State, [Name || {Name, Holder} <- maps:to_list(Names), Holder =:= Pid]),
    Resigned = lists:foldl(fun(Name, S) -> resign(Name, Pid, S) end, Unnamed, maps:keys(Elections)),
    {noreply, tell(Resigned#state{watched = maps:remove(Pid, Watched)})};
handle_info(_Other, State) -> {noreply, State}.

answer({rpc, Node, Module, Function, Args, Timeout, Meta}, Reply, State) ->
    _ = spawn_for(Meta, fun() -> Reply(rpc(Node, Module, Function, Args, Timeout)) end),
    {later, State};
answer({write, Request}, _Reply, Before) ->
    {Answer, State} = request(Request, Before),
    #state{version = Version} = Told = tell(State),
    {{now, {Version, Answer}}, Told};
answer(Request, _Reply, Before) ->
    {Answer, State} = request(Request, Before),
    {{now, Answer}, State}.

request({entries, _}, S) -> {[], S};
request({put_name, _, _, _, _, _}, S) -> {ok, S};
request({register_name, Name, Pid, _}, S) -> registered(global:register_name(Name, Pid), Name, S);
request({re_register_name, Name, Pid, _, Holders}, S) ->
    case write_global({re_register, Name, Pid, fun global:random_exit_name/3}, Holders) of
        yes -> registered(yes, Name, S);
        {no, _} -> registered(no, Name, S)
    end;
request({unregister_name, Name, Holders}, S) ->
    case write_global({unregister, Name}, Holders) of
        ok -> {ok, unname(Name, S)};
        {no, _} -> registered(no, Name, S)
    end;
request({whereis_name, Name}, S) -> {global:whereis_name(Name), S};
request({start_scope, Scope}, S) -> {ok, start({scope, Scope}, S)};
request({stop_scope, Scope}, S) -> stop({scope, Scope}, {unscope, Scope}, {no_scope, Scope}, S);
request({scopes, {start, Scope, _}}, S) -> {ok, start({native, Scope}, S)};
request({scopes, {stop, Scope}}, S) -> stop({native, Scope}, {no_native, Scope}, {no_scope, Scope}, S);
request({get_members, Scope, Group}, #state{running = Running} = S) when is_map_key({scope, Scope}, Running) ->
    {remora_pg_rows:members(Scope, Group), S};
request({get_members, Scope, _}, S) -> {{error, {no_scope, Scope}}, S};
request({membership, {start, Options}}, S) -> {ok, start(membership, S#state{metadata = maps:get(metadata, Options, #{})})};
request({election, {start, _}}, S) -> {ok, start(election, S)};
request({membership, stop}, S) -> stop(membership, {membership, stopped}, not_started, S);
request({election, stop}, S) -> stop(election, {election, stopped}, not_started, S#state{elections = #{}});
request({Service, _}, #state{running = Running} = S) when Service =:= membership orelse Service =:= election,
                                                          not is_map_key(Service, Running) ->
    {{error, not_started}, S};
request({membership, Request}, S) -> membership(Request, S);
request({election, Request}, S) -> election(Request, S);
request({shards, _, _, _, _, _, _}, #state{running = Running} = S) when not is_map_key(election, Running) -> {{error, not_started}, S};
request({shards, _Kind, Count, Hosts, Seen, Stopping, _Entities}, S) -> {shards(Count, Hosts, Seen, Stopping, S), S};
request(hello, #state{running = Running, first_token = Creation} = S) ->
    {{ok, #{protocol => 2, version => unicode:characters_to_binary(remora_binary:wanted()), node => nonode@nohost,
            creation => Creation, os_pid => list_to_integer(os:getpid()), scopes => [Scope || {scope, Scope} <- maps:keys(Running)]}}, S};
request({ping, Node}, S) when Node =:= node() -> {pong, S};
request({ping, _}, S) -> {pang, S};
request({connect, _}, S) -> {{error, not_distributed}, S};
request({disconnect, _}, S) -> {{error, not_connected}, S};
request({discovery, status}, S) -> {{ok, #{state => not_configured, next_round_ms => undefined, sources => [], nodes => []}}, S};
request({discovery, Round}, S) when Round =:= refresh; element(1, Round) =:= once -> {{ok, []}, S};
request({discovery, {configure, _}}, S) -> {{ok, make_ref()}, S};
request({drain, _}, S) -> {ok, changed([{draining, true}], S)};
request(undrain, S) -> {ok, changed([{draining, false}], S)};
request(Request, S) when element(1, Request) =:= discovery; element(1, Request) =:= log -> {ok, S};
request(Request, S) -> {{error, {unknown_request, Request}}, S}.

spawn_for(Meta, Run) ->
    Leader = maps:get(group_leader, Meta, group_leader()),
    spawn(fun() -> true = group_leader(Leader, self()), Run() end).

rpc(Node, _, _, _, _) when Node =/= node() -> {error, {nodedown, Node}};
rpc(Node, Module, Function, Args, Timeout) -> remora_erpc:call(Node, Module, Function, Args, Timeout).

%% ---- Names ------------------------------------------------------------------------------------------------------------

write_global(Request, Holders) -> remora_global_writer:write(Request, [{Pid, any} || Pid <- Holders], infinity).

%% A holder that registered with `global' directly becomes readable here, too.
registered(Answer, Name, #state{names = Names} = S) ->
    case {Answer, global:whereis_name(Name)} of
        {yes, undefined} -> {yes, unname(Name, S)};
        {no, undefined} -> {{no, named}, S};
        {_, Holder} ->
            Named = case Names of
                        #{Name := Holder} -> S;
                        #{} -> changed([{name, Name, Holder}], watch(Holder, S#state{names = Names#{Name => Holder}}))
                    end,
            {case Answer of yes -> yes; no -> {no, {taken, Holder}} end, Named}
    end.

unname(Name, #state{names = Names} = S) -> changed([{unname, Name} || is_map_key(Name, Names)], S#state{names = maps:remove(Name, Names)}).

watch(Pid, #state{watched = Watched} = S) ->
    _ = is_map_key(Pid, Watched) orelse monitor(process, Pid),
    S#state{watched = Watched#{Pid => []}}.

%% ---- Membership and election ------------------------------------------------------------------------------------------

membership(members, S) -> {{ok, [erlang:delete_element(1, member(S))]}, S};
membership({set_metadata, Metadata}, S) -> {ok, start(membership, S#state{metadata = Metadata})};
membership({event, Name, Payload}, S) -> {ok, changed([{member_event, ?NODE, Name, Payload}], S)};
membership(metrics, S) -> {{ok, #{}}, S};
membership(health, S) -> {{ok, #{multiplier => 1, lag => 0, full_queues => []}}, S};
membership(_AboutAnotherNode, S) -> {{error, unknown_node}, S}.

member(#state{metadata = Metadata}) -> {member, ?NODE, alive, 0, #{metadata => Metadata}}.

election({campaign, Name, Pid}, #state{elections = Elections} = S) ->
    {ok, case Elections of
             #{Name := {Token, Pids}} -> watch(Pid, S#state{elections = Elections#{Name := {Token, Pids ++ ([Pid] -- Pids)}}});
             #{} -> elect(Name, [Pid], watch(Pid, S))
         end};
election(Request, S) when Request =:= recover; Request =:= force_recover -> {{error, has_leader}, S};
election({End, Name, Pid}, S) when End =:= resign; End =:= abandon ->
    case resign(Name, Pid, S) of
        S -> {{error, not_campaigning}, S};
        Resigned -> {ok, Resigned}
    end;
election({holds, Name, Pid}, #state{elections = Elections} = S) ->
    case Elections of
        #{Name := {Token, [Pid | _]}} -> {{ok, Token, ?LEASE_MS}, S};
        #{} -> {{error, not_held}, S}
    end;
election(status, #state{first_token = Token} = S) ->
    {{ok, #{role => leader, term => 1, leader => ?NODE, token => Token, lease_left => ?LEASE_MS, voters => [?NODE], version => 1}}, S};
election(why_unheld, S) -> {{ok, <<"this VM has not started it">>}, S};
election(elect, #state{first_token = Token} = S) -> {{ok, ?NODE, Token}, S};
election({check_token, Token}, #state{first_token = Token} = S) -> {ok, S};
election({check_token, Token}, #state{first_token = Current} = S) when Token < Current -> {{error, stale_token}, S};
election({check_token, _}, S) -> {{error, unknown_token}, S};
election(_AboutAnotherNode, S) -> {{error, unknown_node}, S}.

resign(Name, Pid, #state{elections = Elections} = S) ->
    case Elections of
        #{Name := {_, [Pid | Others]}} -> elect(Name, Others, changed([{unheld, Name, Pid}], S));
        #{Name := {Token, Pids}} -> S#state{elections = Elections#{Name := {Token, Pids -- [Pid]}}};
        #{} -> S
    end.

elect(Name, [], #state{elections = Elections} = S) -> changed([{unled, Name}], S#state{elections = maps:remove(Name, Elections)});
elect(Name, Pids, #state{elections = Elections, token = Last} = S) ->
    Election = {Last + 1, Pids},
    changed(held({Name, Election}), S#state{elections = Elections#{Name => Election}, token = Last + 1}).

held({Name, {Token, [Pid | _]}}) -> [{led, Name, ?NODE, Token}, {held, Name, Pid, Token}].

%% The versions are those of three views: all shards run, all are closing, and none is left.
shards(Count, Hosts, Seen, Stopping, #state{first_token = Token}) ->
    All = [{Shard, Token} || Shard <- lists:seq(0, Count - 1)],
    {Version, Run, Close} = if Hosts -> {1, All, []};
                               Seen =:= 1; Stopping =/= [] -> {2, [], All};
                               true -> {3, [], []}
                            end,
    {ok, Version, ?LEASE_MS, #{run => Run, close => Close, routes => [{Shard, atom_to_binary(node()), Token} || {Shard, _} <- Run ++ Close],
                               problem => case Hosts of true -> none; false -> <<"no node hosts them">> end, refused => false}}.

%% ---- The stream -------------------------------------------------------------------------------------------------------

start(What, #state{running = Running} = S) -> changed(started(What, S), S#state{running = Running#{What => []}}).

stop(What, Change, IfAbsent, #state{running = Running} = S) ->
    case maps:take(What, Running) of
        {_, Others} -> {ok, changed([Change], S#state{running = Others})};
        error -> {{error, IfAbsent}, S}
    end.

started(membership, S) -> [{membership, started}, member(S), {member_leader, ?NODE}];
started(election, #state{first_token = Token}) -> [{election, started}, {leader, ?NODE, 1, Token}];
started(Scope, _) -> [Scope].

snapshot(#state{running = Running, names = Names, elections = Elections} = S) ->
    lists:append([started(What, S) || What <- maps:keys(Running)]) ++ [{name, Name, Pid} || {Name, Pid} <- maps:to_list(Names)]
        ++ lists:flatmap(fun held/1, maps:to_list(Elections)).

changed(Changes, #state{changes = Before} = S) -> S#state{changes = lists:reverse(Changes, Before)}.

tell(#state{stream = {Pid, Ref}, version = Version, changes = [_ | _] = Changes} = S) ->
    Pid ! {remora_mirror, Ref, Version, Version + 1, lists:reverse(Changes)},
    S#state{version = Version + 1, changes = []};
tell(S) -> S#state{changes = []}.
