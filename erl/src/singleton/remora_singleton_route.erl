%%% @doc Routes messages to a singleton as to an entity with one key. The singleton's election says who owns its one shard.
%%% A route starts with its first use, so a node needs no child to call.
%%% @private
-module(remora_singleton_route).
-behaviour(gen_server).

-export([send/2, call/3, call_server/3, serve/4, publish/3]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(ROUTES_MAX, 1_024).
-define(LOOK_MIN_MS, 2).
-define(LOOK_MAX_MS, 250).

-record(state, {
    kind :: remora_entity_kind:kind(),
    leases :: remora_lease:leases(),
    pause = ?LOOK_MIN_MS :: pos_integer()
}).
-type result() :: {noreply, #state{}, timeout()}.

-spec send(binary(), term()) -> ok | {error, remora_entity:error()}.
send(Name, Message) -> with_route(Name, fun(_Kind) -> remora_entity_client:send({singleton, Name}, <<>>, Message) end).

-spec call(binary(), fun((reference()) -> {ok, term()} | {error, binary()}), timeout()) -> {ok, term()} | {error, remora_entity:error()}.
call(Name, MakeMessage, Timeout) ->
    with_route(Name, fun(_Kind) -> remora_entity_client:call({singleton, Name}, <<>>, MakeMessage, Timeout) end).

-spec call_server(binary(), Request :: term(), timeout()) ->
    {ok, term()} | {error, remora_entity:error()}.
call_server(Name, Request, Timeout) ->
    with_route(Name,
               fun(_Kind) -> remora_entity_client:call_server({singleton, Name}, <<>>, Request, Timeout) end).

%% @doc Lets the channels of other nodes find the inbox of this node's turn.
-spec publish(binary(), Inbox :: pid(), remora_election:token()) -> ok | {error, remora_entity:error()}.
publish(Name, Inbox, Token) ->
    with_route(Name, fun(Kind) -> remora_entity_kind:put({inbox, 0}, {Inbox, Token}, Kind) end).

%% @doc The singleton's start function calls this to make its process the receiver.
-spec serve(binary(), pid(), Info :: term(), remora_entity_mailbox:decode()) ->
    ok | {error, remora_entity:error()}.
serve(Name, Pid, Info, Decode) ->
    case remora_turn_server:current() of
        #{name := Name, holder := Turn} ->
            with_route(Name,
                       fun(_Kind) -> remora_turn_server:tell(Turn, {receiver, {Pid, Info, Decode}}) end);
        _ -> refuse(["only the start function of the singleton ", Name, " can start its actor"])
    end.

with_route(Name, Use) ->
    case [Kind || {ok, Kind} <- [remora_entity_kind:find({singleton, Name})], remora_entity_kind:get({sender, 0}, Kind, none) =/= none] of
        [Kind] -> Use(Kind);
        [] ->
            case start_route({singleton, Name}) of
                {ok, Kind} -> Use(Kind);
                {error, _} = Error -> Error
            end
    end.

start_route(Id) ->
    {ok, Options} = remora_entity_kind:check(#{shards => 1}),
    Child = #{id => Id, start => {remora_entity_sup, start_link, [Id, Options, [?MODULE]]}, type => supervisor},
    try proplists:get_value(supervisors, supervisor:count_children(remora_local_sup)) < ?ROUTES_MAX
            andalso supervisor:start_child(remora_local_sup, Child) of
        false -> refuse(["a node can address ", integer_to_list(?ROUTES_MAX), " singletons"]);
        _StartedOrRunning -> {ok, _} = remora_entity_kind:find(Id)
    catch exit:{_, {gen_server, call, _}} -> {error, remora_entity_error:not_running()}
    end.

refuse(Why) -> {error, {not_delivered, {refused, remora_text:text(Why)}}}.

%% ---- Following the election -------------------------------------------------------------------------------------------

-spec start_link(remora_entity_kind:kind()) -> gen_server:start_ret().
start_link(Kind) -> gen_server:start_link(?MODULE, Kind, []).

-spec init(remora_entity_kind:kind()) -> {ok, #state{}, 0}.
init(Kind) ->
    {_Events, Leases} = remora_lease:want(remora_entity_kind:name(Kind), none, remora_lease:new()),
    {ok, #state{kind = Kind, leases = Leases}, 0}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown_request}, #state{}, 0}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_request}, State, 0}.

-spec handle_cast(term(), #state{}) -> result().
handle_cast(_Other, State) -> look(State).

-spec handle_info(term(), #state{}) -> result().
handle_info(Message, #state{leases = Before} = State) ->
    case remora_lease:handle(Message, Before) of
        other -> look(State);
        {[], Leases} -> look(State#state{leases = Leases});
        {_Changes, Leases} -> look(State#state{leases = Leases, pause = ?LOOK_MIN_MS})
    end.

%% The process is known only when it has started, some time after the election.
look(#state{kind = Kind, pause = Pause} = State) ->
    Owner = case remora_turn_server:find(remora_entity_kind:name(Kind)) of
                {ok, Pid, Token} -> {node(Pid), Token};
                {error, _} -> none
            end,
    remora_entity_kind:set_owner(0, Owner, Kind),
    {noreply, State#state{pause = min(2 * Pause, ?LOOK_MAX_MS)}, case Owner of none -> Pause; _ -> infinity end}.
