%%% @doc Asks VMs whether their kept members (remora_scopes) are still in their groups, so that
%%% broadcasts stop for a process that has left while its companion was not heard.
%%%
%%% Each VM with kept members has one process that asks it. A hung VM therefore gets one small
%%% request, and its members stay until it answers or its connection ends.
%%% @private
-module(remora_kept_poll).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type state() :: #{node() => Asker :: pid()}.

%% After a short stall, the companions restore nearly all members within this time.
-define(PAUSE_MS, 500).
%% Each round reads the whole table, so rounds are rarer in a large one.
-define(ROWS_PER_MS, 50).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec init([]) -> {ok, state()}.
init([]) ->
    process_flag(trap_exit, true),
    Nodes = [node(Pid) || {_, _, Pid} <- remora_scopes:kept()],
    {ok, start_askers(lists:usort(Nodes), #{})}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, term(), state()}.
handle_call(_Other, _From, Askers) -> {reply, {error, unknown_request}, Askers}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast({kept, Node}, Askers) when not is_map_key(Node, Askers) ->
    {noreply, start_askers([Node], Askers)};
handle_cast(_Other, Askers) ->
    {noreply, Askers}.

%% More members may have been kept after the asker last read the table.
-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({'EXIT', Asker, _}, Askers) ->
    Others = maps:filter(fun(_, Pid) -> Pid =/= Asker end, Askers),
    Unfinished = [Node || Node <- maps:keys(Askers) -- maps:keys(Others), kept_on(Node) =/= []],
    {noreply, start_askers(Unfinished, Others)};
handle_info(_Other, Askers) ->
    {noreply, Askers}.

-spec start_askers([node()], state()) -> state().
start_askers(Nodes, Running) ->
    Started = [{Node, spawn_link(fun() -> ask_until_none(Node) end)} || Node <- Nodes],
    Askers = maps:merge(Running, maps:from_list(Started)),
    ok = remora_scopes:set_kept_nodes(maps:keys(Askers)),
    Askers.

-spec ask_until_none(node()) -> ok.
ask_until_none(Node) ->
    _ = call(Node, erlang, node, []),
    timer:sleep(?PAUSE_MS),
    Kept = kept_on(Node),
    {Staying, Gone} = lists:partition(is_member_on(Node, Kept), Kept),
    ok = remora_store:forget_kept(Gone),
    case Staying of
        [] ->
            ok;
        _ ->
            timer:sleep(remora_scopes:count_rows() div ?ROWS_PER_MS),
            ask_until_none(Node)
    end.

-spec kept_on(node()) -> [remora_scopes:member()].
kept_on(Node) -> [Member || {_, _, Pid} = Member <- remora_scopes:kept(), node(Pid) =:= Node].

%% Every release has the function that is called. Any error means that there are no members.
-spec is_member_on(node(), [remora_scopes:member()]) -> fun((remora_scopes:member()) -> boolean()).
is_member_on(Node, Kept) ->
    Keys = maps:keys(maps:from_keys([{Scope, Group} || {Scope, Group, _} <- Kept], [])),
    {Scopes, Groups} = lists:unzip(Keys),
    Read = erlang:make_fun(remora_scope, local_members, 2),
    Answers = case call(Node, lists, zipwith, [Read, Scopes, Groups]) of
                  {ok, Lists} -> lists:zip(Keys, Lists);
                  {error, _} -> []
              end,
    Actual = maps:from_keys([{Scope, Group, Pid} || {{Scope, Group}, {ok, Members}} <- Answers,
                                                    {Pid, _} <- Members], []),
    fun(Member) -> is_map_key(Member, Actual) end.

%% It must not dial a node that has gone.
-spec call(node(), module(), atom(), [term()]) -> {ok, term()} | {error, term()}.
call(Node, Module, Function, Args) ->
    case lists:member(Node, nodes()) of
        true -> remora_erpc:call(Node, Module, Function, Args, infinity);
        false -> {error, {nodedown, Node}}
    end.
