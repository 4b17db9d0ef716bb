%%% @doc Stands for this VM at its companion: says who it is to each new one, and each half second that it is not hanging.
%%%
%%% A VM that is stopped, or swapped out, or whose schedulers are all held by something, keeps its connections: OTP notices
%%% after a minute. The companion beside it goes on, and would lead for an application that does nothing. So it waits for
%%% these beats, and hands over what it leads, and what processes of this VM hold, when they stay away for the name_lease
%%% of the election, and for 2 s at least. The time to wait is the companion's; here is only the half second.
%%%
%%% The companion answers each beat, ahead of other requests. remora_silence judges the time without an answer.
%%%
%%% The companion also says when it is alone (remora_state:solitude/0).
%%%
%%% This process has a high priority: a VM that is merely busy is not hanging.
%%%
%%% It also tells the companion whose a challenge is (remora_handshakes), and under TLS whether this VM would admit a peer
%%% (remora_peer_verdict).
%%% @private
-module(remora_beat).
-behaviour(gen_server).

-export([start_link/1, greet/1, has_just_resumed/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(BEAT_MS, 500).
-define(LONG_GAP_MS, 3_000). % As in cnode/scope/hangs.hpp.
-define(RECENT_MS, 60_000).
-define(HANG_MS, 2_000).      % No node declares a VM dead sooner.
-define(JUST_NOW_MS, 3_000).  % A VM that resumes notices its closed connections within this time.

-type kind() :: program | sidecar.

-record(state, {
    kind :: kind(),
    companion = none :: node() | none,
    told = false :: boolean(), % who we are
    name_lease = 0 :: non_neg_integer(), % The companion has reported it, in ms.
    silence = remora_silence:new() :: remora_silence:silence(),
    %% When the timer last fired, and when it last did so after a hang, on remora_lease_clock.
    fired_at :: integer(),
    resumed_at = none :: integer() | none,
    read_until :: integer() % All that the companion had sent by then has arrived.
}).

-spec start_link(kind()) -> gen_server:start_ret().
start_link(Kind) -> gen_server:start_link({local, ?MODULE}, ?MODULE, Kind, []).

%% @doc A companion answers. It is told before anything is asked of it: it dials nobody until somebody here can say whose a
%% challenge is, and names that are told again need the nodes that it dials.
-spec greet(node()) -> ok.
greet(Companion) -> gen_server:call(?MODULE, {greet, Companion}, infinity).

%% @doc Whether this VM has hung, or its machine was suspended, until a moment ago.
-spec has_just_resumed() -> boolean().
has_just_resumed() -> gen_server:call(?MODULE, has_just_resumed, infinity).

-spec init(kind()) -> {ok, #state{}}.
init(Kind) ->
    _ = process_flag(priority, high),
    _ = remora_time:send_on_grid(?BEAT_MS, beat),
    ok = remora_state:set_health(answering),
    ok = end_solitude(),
    Now = remora_lease_clock:now(millisecond),
    {ok, #state{kind = Kind, fired_at = Now, read_until = Now}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call({greet, Companion}, _From, State) -> {reply, ok, say(State#state{companion = Companion, told = false})};
handle_call(has_just_resumed, _From, State) ->
    #state{fired_at = Now, resumed_at = ResumedAt} = note_hang(State),
    {reply, is_integer(ResumedAt) andalso Now - ResumedAt < ?JUST_NOW_MS, State};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({remora_app, {challenge, Question, Challenge}}, State) when is_integer(Challenge) ->
    Answer = case remora_handshakes:is_ours(Challenge) of
                 true -> ours;
                 false -> theirs
             end,
    _ = tell({Answer, Question}, State),
    {noreply, State};
%% A verdict reads files and checks signatures, which must not delay the beats. The companion takes it only from this process.
handle_info({remora_app, {certificates, Question, Role, Node, Address, Chain}}, State) ->
    Beat = self(),
    Peer = #{role => Role, node => Node, address => Address, chain => Chain},
    _ = spawn(fun() -> Beat ! {verdict, Question, remora_peer_verdict:judge(Peer)} end),
    {noreply, State};
handle_info({remora_app, {name_lease, Ms}}, State) when is_integer(Ms) ->
    {noreply, State#state{name_lease = Ms}};
%% A network between the two could hold back the news that it is no longer alone.
handle_info({remora_app, {alone, true}}, #state{companion = Companion} = State) ->
    _ = host_of(Companion) =:= host_of(node())
        andalso remora_state:set_solitude({alone, last_lease(State)}),
    {noreply, State};
handle_info({remora_app, {alone, false}}, State) ->
    ok = end_solitude(),
    {noreply, State};
handle_info({verdict, _Question, _Verdict} = Answer, State) ->
    _ = tell(Answer, State),
    {noreply, State};
handle_info(beat, #state{fired_at = Before} = State) ->
    #state{fired_at = Now} = Next = say(note_hang(State)),
    ok = remora_vm_end:keep_watching(State#state.companion),
    _ = remora_time:send_on_grid(?BEAT_MS, beat),
    {noreply, count_silence(Now - Before, note_progress(Before, Next))};
handle_info({condition, _Vm, _Condition} = Report, State) -> % Another VM ends (remora_vm_end).
    ok = remora_door:tell(Report),
    {noreply, State};
handle_info({answered, _Answer}, State) -> {noreply, heard(State)};
%% It has forgotten us, and the next connection may be one that nobody greets it on: global makes some, too.
handle_info({nodedown, Companion}, #state{companion = Companion} = State) ->
    ok = end_solitude(),
    {noreply, State#state{told = false}};
handle_info(_Other, State) -> {noreply, State}.

note_hang(#state{fired_at = Before} = State) ->
    case remora_lease_clock:now(millisecond) of
        Now when Now - Before >= ?HANG_MS -> State#state{fired_at = Now, resumed_at = Now};
        Now -> State#state{fired_at = Now}
    end.

heard(State) ->
    ok = remora_state:set_health(answering),
    State#state{silence = remora_silence:new()}.

count_silence(_Elapsed, #state{companion = none} = State) -> State;
count_silence(Elapsed, #state{kind = Kind, companion = Companion, told = IsConnected} = State) ->
    Limit = hang_limit(State),
    {Change, Silence} = remora_silence:beat(Elapsed, ?BEAT_MS, Limit, State#state.silence),
    _ = case Change of
            none -> ok;
            silent ->
                ok = remora_state:set_health(silent),
                {remora_store, node()} ! companion_silent;
            hung ->
                ok = end_solitude(),
                spawn_link(fun() -> confirm_hang(Kind, Companion, IsConnected, Limit) end)
        end,
    State#state{silence = Silence}.

host_of(Node) -> lists:last(string:split(atom_to_binary(Node), "@")).

end_solitude() -> remora_state:set_solitude(remora_state:last_lease()).

%% This VM has run since the last beat, so it has read what the companion had sent before that one.
%% The first beat after a pause can follow at once, and shows nothing.
note_progress(Before, #state{fired_at = Now} = State) when Now - Before < ?BEAT_MS div 2 -> State;
note_progress(Before, Old) ->
    State = Old#state{read_until = Before},
    _ = remora_state:solitude() =:= alone
        andalso remora_state:set_solitude({alone, last_lease(State)}),
    State.

%% Another node waits for a whole name lease after the companion's news, or after its end.
last_lease(#state{read_until = At, name_lease = Lease}) -> At + Lease * 9 div 10.

%% Only the companion knows its own flags and file, but it reports the lease only after a beat.
hang_limit(#state{name_lease = Reported}) ->
    Options = case remora_rows:desired({service, election}) of
                  {ok, Given} -> Given;
                  error -> #{}
              end,
    max(remora_silence:limit(Options), remora_silence:limit(#{name_lease => Reported})).

%% Without a connection the silence may have another cause, so the companion's port is probed.
confirm_hang(Kind, Companion, IsConnected, Limit) ->
    case IsConnected orelse remora_link:hangs(Companion) of
        true ->
            ok = remora_state:set_health(hung),
            remove(Kind, Companion, Limit);
        false -> ok
    end.

%% `global' waits for a visible companion on every node, and a hidden one holds up scopes and elections.
remove(program, Companion, Limit) ->
    log_hang(Companion, Limit, "it is killed and replaced"),
    remora_port:replace_hung();
remove(sidecar, Companion, Limit) ->
    log_hang(Companion, Limit, "all nodes disconnect from it until it resumes or is restarted"),
    remora_presence:down(hung),
    remora_isolation:isolate(Companion).

log_hang(Companion, Limit, Consequence) ->
    remora_log:own(error, "the companion ~ts hangs: it has not answered for ~b ms, so ~ts",
                   [Companion, Limit, Consequence]).

say(#state{companion = none} = State) -> State;
say(#state{told = true} = State) ->
    _ = note_beat(),
    _ = tell(beat, State),
    State;
say(State) ->
    case tell({here, [challenges, certificates, name_lease, reports_end]}, State) of
        ok ->
            true = monitor_node(State#state.companion, true),
            _ = note_beat() andalso tell(resumed, State),
            say(State#state{told = true, silence = remora_silence:new()}); % It has finished a handshake.
        _ -> State
    end.

%% Returns whether the beats have recently had a long gap, during which other nodes may have released this VM's scope
%% names. A new companion has not seen that gap. Unlike a hang in note_hang/1, it includes time without a companion,
%% which costs scope names but not global ones.
note_beat() ->
    Now = erlang:monotonic_time(millisecond),
    RecentUntil = case remora_state:beats() of
                      none -> Now;
                      {Last, _} when Now - Last >= ?LONG_GAP_MS -> Now + ?RECENT_MS;
                      {_, Until} -> Until
                  end,
    ok = remora_state:set_beats({Now, RecentUntil}),
    Now < RecentUntil.

tell(What, #state{companion = Companion}) ->
    remora_line:send_anyway(Companion, {self(), answered}, remora_door:app(What)).
