%%% @doc What runs inside an entity or its parent: the start function, and the question which entity
%%% the calling process belongs to.
%%% @private
-module(remora_entity_process).

-export([mark_descendants/0, is_in_entity/0, identity/0, is_part_of/2, start/3, is_starting/3]).

-include("remora_entity.hrl").

-define(MARK, remora_entity).
-define(LAST_START, remora_entity_last_start).
-define(TABLE_SEARCH_MS, 1_000).

%% @doc proc_lib passes the mark on to every process below the caller. The caller's parent stays
%% first, as OTP expects.
-spec mark_descendants() -> ok.
mark_descendants() ->
    _ = put('$ancestors', [hd(ancestors()), ?MARK]),
    ok.

-spec is_in_entity() -> boolean().
is_in_entity() -> lists:member(?MARK, ancestors()).

ancestors() ->
    case get('$ancestors') of
        Ancestors when is_list(Ancestors) -> Ancestors;
        _ -> []
    end.

%% @doc The entity that the caller is or belongs to. Its shard enrols it a moment after its start, and
%% until then its parent starts no other.
-spec identity() -> {entity | helper, #kind{}, Key :: term()} | none.
identity() ->
    case lists:reverse([self() | ancestors()]) of
        [?MARK, _Host, _Shard, Parent | Below] -> identity(read_dictionary(Parent, ?LAST_START), Below);
        _ -> none
    end.

identity(undefined, _Below) ->
    none;
identity({Id, LastKey}, Below) ->
    {ok, Kind} = remora_entity_kind:find(Id),
    identity(Kind, LastKey, Below).

identity(Kind, LastKey, []) ->
    {helper, Kind, LastKey};
identity(Kind, LastKey, [Child | Helpers]) ->
    Role = case Helpers of [] -> entity; _ -> helper end,
    Pid = if is_atom(Child) -> whereis(Child); true -> Child end,
    try {ets:lookup(Kind#kind.processes, Pid), is_process_alive(Pid)} of
        {[{_, _, {entity, Key, _}}], _} -> {Role, Kind, Key};
        {_, true} -> {Role, Kind, LastKey};
        {_, false} -> none
    catch error:badarg -> none
    end.

%% @doc Whether the caller is the entity of that key, a process that it has spawned, or its start.
-spec is_part_of(Key :: term(), #kind{}) -> boolean().
is_part_of(Key, #kind{id = Id, processes = Processes}) ->
    {parent, Parent} = process_info(self(), parent),
    try [{Pid, Role} || Pid <- [self(), Parent | ancestors()],
                        {_, _, Role} <- ets:lookup(Processes, Pid)] of
        [{_, {entity, Own, _}} | _] -> Own =:= Key;
        [{Pid, parent} | _] -> is_starting(Pid, Id, Key);
        _ -> false
    catch error:badarg -> false
    end.

%% @doc Calls the start function in a {@link remora_parent}.
-spec start(Key :: term(), Token :: integer(), #kind{}) -> term().
start(Key, Token, #kind{id = Id, options = #{start := Start}} = Kind) ->
    _ = put(?MODULE, {Id, Key}),
    _ = put(?LAST_START, {Id, Key}),
    Tables = erlang:system_info(ets_count),
    try remora_entity_telemetry:span(init, Id, Key, fun() -> Start(Key, Token) end) of
        Result when node(element(2, Result)) =/= node(), element(1, Result) =:= ok ->
            {error, {bad_return_value, Result}};
        Result ->
            Result
    after
        _ = erase(?MODULE),
        erlang:system_info(ets_count) =/= Tables andalso look_for_tables(Kind)
    end.

%% A table ends only with its owner, so entities whose start creates one do not share parents.
%% Finding the tables of a process takes a look at all, which is therefore rare.
look_for_tables(Kind) ->
    Now = erlang:monotonic_time(millisecond),
    IsDue = not remora_entity_kind:get(start_creates_tables, Kind, false)
        andalso Now >= remora_entity_kind:get(next_table_search, Kind, Now),
    IsOwn = fun(Table) -> ets:info(Table, owner) =:= self() end,
    case IsDue andalso lists:any(IsOwn, ets:all()) of
        true -> remora_entity_kind:put(start_creates_tables, true, Kind);
        false when IsDue -> remora_entity_kind:put(next_table_search, Now + ?TABLE_SEARCH_MS, Kind);
        false -> ok
    end.

%% @doc Whether the process is running the start function of that key.
-spec is_starting(pid(), remora_entity_kind:id(), Key :: term()) -> boolean().
is_starting(Pid, Id, Key) -> read_dictionary(Pid, ?MODULE) =:= {Id, Key}.

read_dictionary(Pid, Name) when Pid =:= self() -> get(Name);
read_dictionary(Pid, Name) ->
    case is_pid(Pid) andalso node(Pid) =:= node() andalso process_info(Pid, dictionary) of
        {dictionary, Entries} -> proplists:get_value(Name, Entries);
        _ -> undefined
    end.
