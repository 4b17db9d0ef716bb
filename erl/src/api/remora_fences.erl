%%% @doc Names of native scopes that are won by an election (`mode => fenced'): who stands for them here, and with which token.
%%%
%%% Each such name has a named election ({@link remora_election}). This process stands for it; when it has won, the name is put
%%% into the scope with the token as its stamp, and there the greatest token has the name. So who says `yes' is the leader of the
%%% cluster, and what a scope lets through across a cut is settled by the same order. cnode/doc/scope_protocol.md has the argument.
%%%
%%% What is held follows the entry, and not the other way round: as long as a process of this VM has the name, this one stands for
%%% its election, also after a companion was started again, and puts the new token in when it has won it anew. When the entry is
%%% gone, for whatever reason, the election is given back. So nothing is lost when this process is started again.
%%% @private
-module(remora_fences).
-behaviour(gen_server).

-export([start_link/0, register/5, holds/3]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2]).
-compile({no_auto_import, [register/2]}).

-type key() :: {Scope :: atom(), Key :: term()}.

-define(RESTART_MS, 5).
-define(ANSWER_MS, 100).  % for an answer behind the deadline to come

%% A name that a process here wants, or has.
-record(fence, {
    election :: binary(),
    pid :: pid(),
    metadata :: term(),
    wanted = none :: {gen_server:from(), Timer :: reference()} | none, % who waits for it
    deadline = infinity :: remora_time:deadline(), % That of the caller who waits.
    subscription = none :: reference() | none % It reports changes of the entry.
}).
-record(state, {
    fences = #{} :: #{key() => #fence{}},
    by_election = #{} :: #{binary() => key()},
    by_subscription = #{} :: #{reference() => key()},
    leases = remora_lease:new() :: remora_lease:leases(),
    refusals = none :: reference() | none % It is the subscription to `no_room'.
}).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% ---- in the caller ----------------------------------------------------------------------------------------------------

%% @doc The process has the name from here on, with this token.
-spec register(atom(), term(), pid(), Metadata :: term(), timeout()) -> {ok, remora_election:token()} | {error, term()}.
register(Scope, Key, Pid, Metadata, Timeout) ->
    Deadline = remora_time:deadline(Timeout),
    case node(Pid) =:= node() andalso led(Deadline) of
        false -> {error, not_local};
        ok ->
            Request = {register, {Scope, Key}, Pid, Metadata, Deadline},
            Within = case remora_time:left(Deadline) of infinity -> infinity; Left -> Left + ?ANSWER_MS end,
            try gen_server:call(?MODULE, Request, Within) of
                {ok, _Token} = Registered ->
                    ok = remora_store:note_unseen({scope, Scope}), % The server has written for the caller.
                    Registered;
                {error, _} = Error ->
                    Error
            catch
                exit:{timeout, _} -> {error, timeout};
                exit:_ -> % This process is restarted with the companion.
                    receive after ?RESTART_MS -> register(Scope, Key, Pid, Metadata, remora_time:left(Deadline)) end
            end;
        {error, _} = Error -> Error
    end.

%% Without a leader there is nobody who could say yes.
led(Deadline) ->
    case remora_store:write(ready, remora_time:left(Deadline)) of
        {ok, ok} -> has_leader(Deadline);
        {error, _} = Error -> Error
    end.

has_leader(Deadline) ->
    case remora_election:current_leader() of
        {ok, _, _} -> ok;
        {error, Why} when Why =:= no_leader; Why =:= not_configured ->
            case remora_election:elect(remora_time:left(Deadline)) of
                {ok, _, _} -> ok;
                {error, timeout} -> {error, no_leader};
                {error, _} = Error -> Error
            end;
        {error, _} = Error -> Error
    end.

%% @doc Does this process surely have the name at this moment? The companion is asked.
-spec holds(atom(), term(), pid()) -> {ok, remora_election:token()} | {error, not_held | remora_election:error()}.
holds(Scope, Key, Pid) ->
    case {remora_scopes:find_stamped(Scope, Key), whereis(?MODULE)} of
        {{ok, Pid, _, {token, _}}, Us} when is_pid(Us) -> remora_election:holds(election({Scope, Key}), Us);
        _ -> {error, not_held}
    end.

%% Names of elections are short and keys are not. Two keys of one digest would only wait for each other.
election({Scope, Key}) ->
    Digest = binary:encode_hex(erlang:md5(term_to_binary(plain({Scope, Key}), [{minor_version, 2}]))),
    <<"scope/", (unicode:characters_to_binary(lists:sublist(atom_to_list(Scope), 40)))/binary, $/, Digest/binary>>.

%% All releases write a term without maps in the same bytes.
plain(Map) when is_map(Map) -> {map, lists:sort([term_to_binary(plain(Pair), [{minor_version, 2}]) || Pair <- maps:to_list(Map)])};
plain(Tuple) when is_tuple(Tuple) -> list_to_tuple([plain(Element) || Element <- tuple_to_list(Tuple)]);
plain([Head | Tail]) -> [plain(Head) | plain(Tail)];
plain(Other) -> Other.

%% ---- the process ------------------------------------------------------------------------------------------------------

-spec init([]) -> {ok, #state{}, {continue, adopt}}.
init([]) -> {ok, #state{}, {continue, adopt}}.

%% What processes here have already: the one before this stood for it.
-spec handle_continue(adopt, #state{}) -> {noreply, #state{}}.
handle_continue(adopt, State) ->
    Had = [{{Scope, Key}, Pid} || Scope <- remora_scopes:started(), {Key, Pid} <- remora_scopes:own_fenced(Scope)],
    {noreply, lists:foldl(fun({Key, Pid}, S) -> campaign(Key, #fence{election = election(Key), pid = Pid}, S) end, State, Had)}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({register, Key, Pid, Metadata, Deadline}, From, Before) ->
    #state{fences = Fences} = State = without_ended(Key, Before),
    case {remora_time:left(Deadline), holder(Key), Fences} of
        {0, _, _} -> {reply, {error, timeout}, State};
        {_, _, #{Key := #fence{wanted = {_, _}, pid = Pid}}} -> {reply, {error, busy}, State};
        {_, _, #{Key := #fence{wanted = {_, _}, pid = Other}}} -> {reply, {error, {taken, Other}}, State};
        {_, {ok, Other}, _} when Other =/= Pid -> {reply, {error, {taken, Other}}, State};
        {Left, {ok, Pid}, #{Key := Fence}} -> {noreply, renew(Key, wanted(Key, From, Left, Metadata, Fence), State)};
        {Left, _, _} ->
            Fence = wanted(Key, From, Left, Metadata, #fence{election = election(Key), pid = Pid}),
            Free = give_back(Key, State), % what was held for another process is over
            {noreply, campaign(Key, Fence, hear_refusals(Free))}
    end;
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

%% It subscribes at the first registration, and again if the subscriptions have been lost.
-spec hear_refusals(#state{}) -> #state{}.
hear_refusals(#state{refusals = Old} = State) ->
    case remora_subscriptions:exists(no_room, Old)
         orelse remora_subscriptions:subscribe(no_room, self()) of
        {ok, Ref} -> State#state{refusals = Ref};
        _ -> State
    end.

%% A process may end while it waits, and its successor is the next to ask.
without_ended(Key, #state{fences = Fences} = State) ->
    case Fences of
        #{Key := #fence{wanted = {_, _}, pid = Pid}} ->
            case is_process_alive(Pid) of
                true -> State;
                false -> give_up(Key, withdrawn, State)
            end;
        #{} -> State
    end.

%% An entry with a token is as good as the election behind it: its VM may hang, or be cut off.
holder({Scope, Of} = Key) ->
    case remora_scopes:find_stamped(Scope, Of) of
        {ok, Pid, _, _} when node(Pid) =:= node() -> is_process_alive(Pid) andalso {ok, Pid};
        {ok, Pid, _, {token, _}} -> is_held_elsewhere(election(Key)) andalso {ok, Pid};
        {ok, Pid, _, _} -> {ok, Pid};
        none -> false
    end.

is_held_elsewhere(Name) ->
    case remora_election:leader(Name) of
        {ok, Node, _} -> Node =/= atom_to_binary(remora_state:companion());
        {error, _} -> false
    end.

wanted(Key, From, Left, Metadata, Fence) ->
    Timer = case Left of
                infinity -> make_ref();
                _ -> erlang:start_timer(Left, self(), {late, Key})
            end,
    Fence#fence{metadata = Metadata, wanted = {From, Timer}, deadline = remora_time:deadline(Left)}.

%% It subscribes first, so that it misses nothing. Another process may have got the name since it was last looked at.
campaign({Scope, Of} = Key, #fence{election = Name} = Fence, #state{fences = Fences, leases = Leases} = State) ->
    Ref = case remora_subscriptions:subscribe({native, Scope, {name, Of}}, self()) of
              {ok, Subscription} -> Subscription;
              {error, not_running} -> make_ref()
          end,
    Added = State#state{fences = Fences#{Key => Fence#fence{subscription = Ref}},
                        by_election = maps:put(Name, Key, State#state.by_election),
                        by_subscription = maps:put(Ref, Key, State#state.by_subscription)},
    changed(Key, on_all(remora_lease:want(Name, self(), Leases), Added)).

%% It has the name already: does it still hold the election?
renew(Key, #fence{election = Name} = Fence, #state{fences = Fences} = State) ->
    Wanted = State#state{fences = Fences#{Key := Fence}},
    case remora_election:holds(Name) of
        {ok, Token} -> won(Key, Token, Wanted);
        {error, _} -> Wanted % until it has won it anew
    end.

give_back(Key, #state{fences = Fences, leases = Leases} = State) ->
    case maps:take(Key, Fences) of
        {#fence{election = Name, subscription = Ref}, Others} ->
            _ = remora_subscriptions:cancel(Ref),
            State#state{fences = Others, by_election = maps:remove(Name, State#state.by_election),
                        by_subscription = maps:remove(Ref, State#state.by_subscription),
                        leases = remora_lease:release(Name, Leases)};
        error -> State
    end.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({remora_scope, Ref, _}, #state{by_subscription = Keys} = State) when is_map_key(Ref, Keys) ->
    {noreply, changed(maps:get(Ref, Keys), State)};
handle_info({remora_election, Ref, {no_room, Name}}, #state{refusals = Ref} = State) ->
    {noreply, on_all({[{failed, Name, too_many}], State#state.leases}, State)};
handle_info({timeout, Timer, {late, Key}}, #state{fences = Fences} = State) ->
    case Fences of
        #{Key := #fence{wanted = {_, Timer}}} -> {noreply, give_up(Key, nobody(), State)};
        #{} -> {noreply, State}
    end;
handle_info(Message, #state{leases = Leases} = State) ->
    case remora_lease:handle(Message, Leases) of
        other -> {noreply, State};
        Handled -> {noreply, on_all(Handled, State)}
    end.

%% An earlier event of the same round may have given the name back.
on_all({Events, Leases}, State) ->
    On = fun(Event, #state{by_election = Keys} = S) ->
                 case maps:find(element(2, Event), Keys) of
                     {ok, Key} -> on(Event, Key, S);
                     error -> S
                 end
         end,
    lists:foldl(On, State#state{leases = Leases}, Events).

on({won, _, Token}, Key, State) -> won(Key, Token, State);
%% The node drains. Who has the name keeps it until another one wins the election, and that may be this one when the node stays.
on({asked_back, Name}, _Key, #state{leases = Leases} = State) -> on_all(remora_lease:yield(Name, Leases), State);
%% A caller waits for a companion that restarts. A process that has the name already keeps it through any failure.
on({failed, _, not_running}, _Key, State) -> State;
on({failed, _, too_many}, Key, State) -> give_up(Key, full, State);
on({failed, _, Why}, Key, State) -> give_up(Key, Why, State);
on(_HolderChanged, Key, State) -> changed(Key, State).

%% Why nobody said yes or no. A node that drains wins no election.
nobody() ->
    case {remora_services:is_drained(), remora_election:current_leader()} of
        {true, _} -> draining;
        {false, {ok, _, _}} -> busy;
        {false, {error, Why}} -> Why
    end.

%% If no caller waits, the election was won again, and the holder gets the new token. The store checks that it still has
%% the name, because it may be unregistered at any moment. For a caller, nothing is written after its time is over.
won(Key, Token, #state{fences = Fences} = State) ->
    case Fences of
        #{Key := #fence{wanted = none}} -> put_name(Key, {renew, Token}, remora_state:call_timeout(), State);
        #{Key := #fence{deadline = Deadline}} ->
            case remora_time:left(Deadline) of
                0 -> give_up(Key, timeout, State);
                Left -> put_name(Key, {fenced, Token}, min(Left, remora_state:call_timeout()), State)
            end
    end.

put_name({Scope, Of} = Key, {_, Token} = How, Timeout, #state{fences = Fences} = State) ->
    #{Key := #fence{pid = Pid, metadata = Metadata}} = Fences,
    IsNew = How =:= {fenced, Token} andalso holder(Key) =/= {ok, Pid},
    Put = fun(Left) ->
              case remora_store:write({put, Scope, name, Of, Pid, Metadata, How}, Left) of
                  {ok, {taken, Holder}} -> {error, {taken, Holder}};
                  Answer -> Answer
              end
          end,
    IsHeld = fun(Holder) -> node(Holder) =/= node() orelse is_process_alive(Holder) end,
    Deadline = remora_time:deadline(Timeout),
    case remora_holder:register(Put(Timeout), Put, IsHeld, Deadline) of
        {ok, ok} -> answer(Key, {ok, Token}, State);
        {error, {taken, _} = Taken} -> give_up(Key, Taken, State);
        {ok, {error, Why}} -> give_up(Key, Why, State);
        {ok, _} -> give_up(Key, badarg, State);
        %% The put may still be carried out. It is withdrawn, or the name would have no election behind it.
        {error, Why} when IsNew ->
            _ = remora_store:write({drop, Scope, name, Of, Pid}),
            give_up(Key, Why, State);
        {error, Why} -> give_up(Key, Why, State)
    end.

answer(Key, Answer, #state{fences = Fences} = State) ->
    case Fences of
        #{Key := #fence{wanted = {From, Timer}} = Fence} ->
            _ = erlang:cancel_timer(Timer),
            ok = gen_server:reply(From, Answer),
            State#state{fences = Fences#{Key := Fence#fence{wanted = none}}};
        #{} -> State
    end.

give_up(Key, Why, State) -> changed(Key, answer(Key, {error, Why}, State)).

%% For one that waits: is it another's? For one that has the name: is it still its own?
changed({Scope, Of} = Key, #state{fences = Fences} = State) ->
    case Fences of
        #{Key := #fence{wanted = none, pid = Pid}} ->
            case remora_scopes:find_stamped(Scope, Of) of
                {ok, Pid, _, {token, _}} -> State;
                _ -> give_back(Key, State)
            end;
        #{Key := #fence{pid = Pid}} ->
            case holder(Key) of
                {ok, Other} when Other =/= Pid -> give_up(Key, {taken, Other}, State);
                _ -> State
            end;
        #{} -> State
    end.
