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

-define(AGAIN_MS, 250).   % what was not possible is tried again
-define(RESTART_MS, 5).
-define(ANSWER_MS, 100).  % for an answer behind the deadline to come

%% A name that a process here wants, or has.
-record(fence, {
    election :: binary(),
    pid :: pid(),
    metadata :: term(),
    wanted = none :: {gen_server:from(), Timer :: reference()} | none, % who waits for it
    deadline = infinity :: remora_time:deadline(), % That of the caller who waits.
    topics = [] :: [reference()]
}).
-record(state, {
    fences = #{} :: #{key() => #fence{}},
    topics = #{} :: #{reference() => key()},
    service = none :: reference() | none, % a subscription, while there are names: others pay for each
    %% What the companion has yet to be told: elections that are given back, and names that nobody stands for.
    given = [] :: [{key(), Election :: binary()}],
    unled = [] :: [key()],
    again = none :: reference() | none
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
            try gen_server:call(?MODULE, Request, Within)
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
    Adopted = lists:foldl(fun({Key, Pid}, S) -> add(Key, #fence{election = election(Key), pid = Pid}, S) end, State, Had),
    {noreply, catch_up(Adopted#state{unled = [Key || {Key, _} <- Had]})}.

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
            {noreply, begin_to_want(Key, Fence, give_back(Key, State))} % what was held for another process is over
    end;
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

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

begin_to_want(Key, #fence{election = Name} = Fence, State) ->
    Wanted = add(Key, Fence, State),
    case remora_election:campaign(Name) of
        ok -> changed(Key, Wanted); % another one may have got it since that was looked at
        {error, too_many} -> give_up(Key, full, Wanted);
        {error, Why} -> give_up(Key, Why, Wanted)
    end.

%% It has the name already: does it still hold the election?
renew(Key, #fence{election = Name} = Fence, #state{fences = Fences} = State) ->
    Wanted = State#state{fences = Fences#{Key := Fence}},
    case remora_election:holds(Name) of
        {ok, Token} -> won(Key, Token, Wanted);
        {error, _} -> Wanted % until it has won it anew
    end.

%% Before it stands, so that it misses nothing.
add(Key, Fence, #state{service = none} = State) ->
    case remora_election:subscribe() of
        {ok, Ref} -> add(Key, Fence, State#state{service = Ref});
        {error, _} -> add(Key, Fence, State#state{service = make_ref()}) % remora ends
    end;
add({Scope, Of} = Key, #fence{election = Name} = Fence, #state{fences = Fences, topics = Topics} = State) ->
    Subscribed = [remora_election:subscribe(Name), remora_subscriptions:subscribe({native, Scope, {name, Of}}, self())],
    Refs = [Ref || {ok, Ref} <- Subscribed],
    State#state{fences = Fences#{Key => Fence#fence{topics = Refs}}, topics = maps:merge(Topics, maps:from_keys(Refs, Key))}.

%% The election, and what is heard of it.
give_back(Key, #state{fences = Fences, topics = Topics, given = Given} = State) ->
    case Fences of
        #{Key := #fence{election = Name, topics = Refs}} ->
            _ = [remora_subscriptions:unsubscribe(Ref) || Ref <- Refs],
            catch_up(unsubscribe(State#state{fences = maps:remove(Key, Fences), topics = maps:without(Refs, Topics),
                                             given = [{Key, Name} | Given]}));
        #{} -> State
    end.

unsubscribe(#state{fences = None, service = Ref} = State) when map_size(None) =:= 0 ->
    _ = remora_subscriptions:unsubscribe(Ref),
    State#state{service = none};
unsubscribe(State) -> State.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({remora_election, Ref, {held, _, Pid, Token}}, #state{topics = Topics} = State) when Pid =:= self() ->
    case Topics of
        #{Ref := Key} -> {noreply, won(Key, Token, State)};
        #{} -> {noreply, State}
    end;
%% The node drains. Who has the name keeps it until another one wins the election, and that may be this one when the node stays.
handle_info({remora_election, Ref, {asked_back, Name, Pid}}, #state{topics = Topics, unled = Unled} = State) when Pid =:= self() ->
    _ = remora_election:resign(Name),
    {noreply, catch_up(State#state{unled = [Key || #{Ref := Key} <- [Topics]] ++ Unled})};
%% With the service all campaigns had ended.
handle_info({remora_election, _, started}, #state{fences = Fences} = State) ->
    {noreply, catch_up(State#state{unled = maps:keys(Fences)})};
%% Somebody has won it, or nobody has it any more; or what a process here has became something else.
handle_info({Of, Ref, _}, #state{topics = Topics} = State) when Of =:= remora_scope; Of =:= remora_election ->
    case Topics of
        #{Ref := Key} -> {noreply, changed(Key, State)};
        #{} -> {noreply, State}
    end;
handle_info({timeout, Timer, {late, Key}}, #state{fences = Fences} = State) ->
    case Fences of
        #{Key := #fence{wanted = {_, Timer}}} -> {noreply, give_up(Key, nobody(), State)};
        #{} -> {noreply, State}
    end;
handle_info({timeout, Timer, again}, #state{again = Timer} = State) -> {noreply, catch_up(State#state{again = none})};
handle_info(_Other, State) -> {noreply, State}.

%% Why nobody said yes or no.
nobody() ->
    case remora_election:current_leader() of
        {ok, _, _} -> busy;
        {error, Why} -> Why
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

%% ---- what the companion has yet to be told ------------------------------------------------------------------------------

%% Up to the first that is not possible now.
catch_up(#state{given = [{Key, Name} | Given], fences = Fences} = State) ->
    case is_map_key(Key, Fences) orelse remora_election:resign(Name) of
        {error, Why} when Why =:= timeout; Why =:= not_running -> later(State);
        _ -> catch_up(State#state{given = Given})
    end;
catch_up(#state{unled = [Key | Unled], fences = Fences} = State) ->
    case Fences of
        #{Key := #fence{election = Name}} ->
            case remora_election:campaign(Name) of
                ok -> catch_up(State#state{unled = Unled});
                {error, not_started} -> State; % until it is
                {error, _} -> later(State)
            end;
        #{} -> catch_up(State#state{unled = Unled})
    end;
catch_up(State) -> State.

later(#state{again = none} = State) -> State#state{again = erlang:start_timer(?AGAIN_MS, self(), again)};
later(State) -> State.
