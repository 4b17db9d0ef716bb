%% The processes that answer the rows. Each starts when a row first needs it.
-module(wide_servers).
-behaviour(gen_server).
-export([typed/1, plain/1, erlang/0, entity/1, singleton/1, erlang_entity/0, erlang_singleton/0]).
-export([result/1]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2]).
-import(wide_vm, [once/2, kept/2, vm/1]).

%% Returns the global name of an actor that takes the row's payload.
-spec typed(wide_table:input()) -> binary().
typed(#{payload := Payload} = Input) ->
    {Node, Key} = {wide_vm:target(Input), wide_vm:fresh_key()},
    Start = fun() ->
                Name = remora@registry:name(Key, wide_payloads:message_codec(Payload)),
                {ok, _} = remora@registry:start_actor(Name, wide_app:typed_server()),
                Key
            end,
    once({typed, Node, wide_payloads:type(Payload)}, fun() -> kept(Node, Start) end).

%% Returns the global name and the subject of an actor without remora.
-spec plain(wide_table:input()) -> {binary(), term()}.
plain(Input) ->
    {Node, Key} = {wide_vm:target(Input), wide_vm:fresh_key()},
    Start = fun() ->
                {ok, {started, Pid, Subject}} = gleam@otp@actor:start(wide_app:plain_server()),
                yes = global:register_name(Key, Pid),
                {Key, Subject}
            end,
    once({plain, Node}, fun() -> kept(Node, Start) end).

%% Returns the global name of a gen_server.
-spec erlang() -> atom().
erlang() ->
    Start = fun() -> {ok, _} = gen_server:start({global, server}, ?MODULE, [], []) end,
    once(erlang, fun() -> kept(vm(2), Start) end),
    server.

%% Returns the name of a kind of entities, and a new key whose entity runs on another VM.
-spec entity(wide_payloads:name()) -> {binary(), binary()}.
entity(Payload) ->
    Name = list_to_binary(wide_payloads:type(Payload)),
    Kind = fun() -> remora@entity:new(Name, wide_payloads:message_codec(Payload)) end,
    host(Name, fun() -> wide_app:host_entities(Kind()) end),
    Entities = Kind(),
    {Name, far_key(fun(Key) -> remora@entity:whereis(Entities, Key) end)}.

-spec erlang_entity() -> {atom(), binary()}.
erlang_entity() ->
    Start = fun(_Key, Token) -> start_link(Token) end,
    host(servers, fun() -> remora_entity:start_link(servers, Start, #{}) end),
    {servers, far_key(fun(Key) -> remora_entity:whereis(servers, Key) end)}.

host(Kind, Start) ->
    once({entities, Kind},
         fun() ->
             wide_vm:kept_on_all(fun() -> {ok, _} = Start(), ok end),
             wide_vm:until(fun() -> is_balanced(remora_entity:status(Kind)) end)
         end).

%% Until then shards move, and an entity of another VM could come to the caller's.
is_balanced({ok, #{unowned := 0, owners := Owners}}) when map_size(Owners) =:= 3 ->
    Shares = maps:values(Owners),
    lists:max(Shares) - lists:min(Shares) =< 1;
is_balanced(_) ->
    false.

far_key(Whereis) ->
    Key = wide_vm:fresh_key(),
    case Whereis(Key) of
        {ok, Pid} when node(Pid) =/= node() -> Key;
        {ok, _} -> far_key(Whereis)
    end.

%% Returns the address of a singleton on the second VM.
-spec singleton(wide_payloads:name()) -> term().
singleton(Payload) ->
    Name = list_to_binary(wide_payloads:type(Payload)),
    Address = fun() -> remora@singleton:address(Name, wide_payloads:message_codec(Payload)) end,
    host_singleton(Name, fun() -> wide_app:host_singleton(Name, Address()) end),
    Address().

-spec erlang_singleton() -> binary().
erlang_singleton() ->
    Name = <<"server">>,
    Start = {?MODULE, start_link, []},
    host_singleton(Name, fun() -> remora_singleton:start_link(Name, Start, #{}) end),
    Name.

host_singleton(Name, Start) ->
    once({singleton, Name}, fun() -> kept(vm(2), fun() -> {ok, _} = Start(), ok end) end).

%% What an RPC returns.
-spec result(wide_payloads:name()) -> term().
result(Payload) -> once({result, Payload}, fun() -> wide_payloads:bare(Payload) end).

%% ---- The gen_server -----------------------------------------------------------------------------

-spec start_link(term()) -> gen_server:start_ret().
start_link(_Token) -> gen_server:start_link(?MODULE, [], []).

-spec init([]) -> {ok, []}.
init([]) -> {ok, []}.

-spec handle_call(term(), gen_server:from(), []) -> {reply, 1, []}.
handle_call(_Request, _From, []) -> {reply, 1, []}.

-spec handle_cast(term(), []) -> {noreply, []}.
handle_cast(_Message, []) -> {noreply, []}.
