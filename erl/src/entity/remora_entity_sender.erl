%%% @doc Runs the {@link remora_entity_outbox} of one shard. It never sends to another node itself, so it never blocks.
%%% @private
-module(remora_entity_sender).
-behaviour(gen_server).

-export([start_link/2, flush/2, seal/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-include("remora_entity.hrl").

-record(state, {
    kind :: #kind{},
    shard :: remora_entity_kind:shard(),
    outbox :: remora_entity_outbox:outbox(),
    channel = none :: pid() | none,
    timer = none :: reference() | none
}).

-spec start_link(remora_entity_kind:shard(), #kind{}) -> gen_server:start_ret().
start_link(Shard, Kind) -> gen_server:start_link(?MODULE, {Shard, Kind}, [{spawn_opt, [{message_queue_data, off_heap}]}]).

%% @doc Waits for the delivery of the letters that this VM has accepted so far. Returns how many are left.
-spec flush(#kind{}, Ms :: pos_integer()) -> non_neg_integer().
flush(Kind, Ms) ->
    Mark = erlang:unique_integer([monotonic]),
    Left = fun() -> lists:sum([count_before(Mark, Sender) || Sender <- senders(Kind)]) end,
    Deadline = remora_time:deadline(Ms),
    remora_time:await(fun() -> Left() =:= 0 orelse remora_time:left(Deadline) =:= 0 end, Ms),
    Left().

count_before(Mark, Sender) ->
    try gen_server:call(Sender, {count_before, Mark}, infinity)
    catch exit:{_, {gen_server, call, _}} -> 0
    end.

%% @doc From now on, this VM refuses new letters.
-spec seal(#kind{}) -> ok.
seal(Kind) -> lists:foreach(fun(Sender) -> gen_server:cast(Sender, seal) end, senders(Kind)).

senders(Kind) -> [Pid || Shard <- remora_entity_kind:shards(Kind), Pid <- [remora_entity_kind:get({sender, Shard}, Kind, none)], is_pid(Pid)].

-spec init({remora_entity_kind:shard(), #kind{}}) -> {ok, #state{}}.
init({Shard, #kind{options = #{buffer_size := Size}} = Kind}) ->
    remora_entity_kind:put({sender, Shard}, self(), Kind),
    State = #state{kind = Kind, shard = Shard, outbox = remora_entity_outbox:new(Size)},
    {ok, step({owner, remora_entity_kind:get({owner, Shard}, Kind, none)}, State)}.

-spec handle_call({count_before, integer()}, gen_server:from(), #state{}) -> {reply, non_neg_integer(), #state{}}.
handle_call({count_before, Mark}, _From, #state{outbox = Outbox} = State) ->
    {reply, remora_entity_outbox:count_before(Mark, Outbox), State}.

-spec handle_cast(remora_entity_outbox:event(), #state{}) -> {noreply, #state{}}.
handle_cast(Event, State) -> {noreply, step(Event, State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({remora_entity_channel, Channel, Event}, #state{channel = Channel} = State) -> {noreply, step(Event, State)};
handle_info({'DOWN', _, process, Channel, _}, #state{channel = Channel} = State) -> {noreply, step(broken, State)};
handle_info({timeout, Timer, ?MODULE}, #state{timer = Timer} = State) -> {noreply, step(timeout, State)};
handle_info(_Outdated, State) -> {noreply, State}.

step(Event, #state{outbox = Before} = State) ->
    {Effects, Outbox} = remora_entity_outbox:handle(Event, Before),
    lists:foldl(fun perform/2, State#state{outbox = Outbox}, Effects).

perform({transmit, Letter}, #state{channel = Channel} = State) ->
    Channel ! Letter,
    State;
perform({tell, Alias, What}, State) ->
    Alias ! {Alias, What},
    State;
perform({connect, Owner}, #state{kind = Kind, shard = Shard} = State) ->
    State#state{channel = remora_entity_channel:open(Owner, Shard, Kind)};
perform(disconnect, #state{channel = Channel} = State) ->
    _ = is_pid(Channel) andalso exit(Channel, kill),
    State#state{channel = none};
perform({set_timer, Ms}, State) -> State#state{timer = erlang:start_timer(Ms, self(), ?MODULE)};
perform({dropped, Count, Error}, #state{kind = Kind} = State) ->
    remora_log:own(warning, "~b of the messages for ~ts failed; the first: ~ts",
                   [Count, remora_entity_kind:name(Kind), remora_entity_error:format(Error)]),
    State.
