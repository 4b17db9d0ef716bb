%%% @doc Writes the rows of remora_subscription_rows, and removes those of processes that have ended.
%%% @private
-module(remora_subscribers).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% Each subscription has a monitor, whose tag is its reference.
-type state() :: #{reference() => {remora_subscription_rows:row(), remora_subscription_rows:place(),
                                   Monitor :: reference()}}.

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec init([]) -> {ok, state()}.
init([]) ->
    Rows = remora_subscription_rows:recover(),
    Count = fun(Kind) -> length([Row || {Row, _} <- Rows, kind(element(1, Row)) =:= Kind]) end,
    lists:foreach(fun(Kind) -> remora_state:set_subscriptions(Kind, Count(Kind)) end, [native, pg]),
    {ok, lists:foldl(fun watch/2, #{}, Rows)}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, term(), state()}.
handle_call({subscribe, {_, Ref, _} = Subscription}, _From, State) ->
    count(Subscription, 1),
    {reply, {ok, Ref}, watch(remora_subscription_rows:insert(Subscription), State)};
handle_call({unsubscribe, Ref}, _From, State) -> {reply, ok, remove(Ref, State)};
handle_call(_Other, _From, State) -> {reply, {error, unknown_request}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Other, State) -> {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({Ref, _Monitor, process, _, _}, State) -> {noreply, remove(Ref, State)};
handle_info(_Other, State) -> {noreply, State}.

watch({Row, Place}, State) ->
    {Ref, Pid} = {element(2, Row), element(3, Row)},
    State#{Ref => {Row, Place, monitor(process, Pid, [{tag, Ref}])}}.

remove(Ref, State) ->
    case maps:take(Ref, State) of
        {{Row, Place, Monitor}, Others} ->
            true = demonitor(Monitor),
            true = remora_subscription_rows:delete(Row, Place),
            count(Row, -1),
            Others;
        error -> State
    end.

-spec count(tuple(), 1 | -1) -> ok.
count(Row, Change) ->
    case kind(element(1, Row)) of
        other -> ok;
        Kind -> remora_state:set_subscriptions(Kind, remora_state:subscriptions(Kind) + Change)
    end.

-spec kind(Topic :: term()) -> native | pg | other.
kind(Topic) when element(1, Topic) =:= native -> native;
kind({scope, _}) -> pg;
kind({group, _, _}) -> pg;
kind(_Topic) -> other.
