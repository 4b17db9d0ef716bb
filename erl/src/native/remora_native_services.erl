%%% @doc The native services that this VM supervises. Each child keeps a table of its own, so a
%%% reader never waits for it.
%%% @private
-module(remora_native_services).

-export([list/0, node_name/1, find/1, child/1, availability/1]).
-export([claim/2, release/1, set_availability/2, publish/2]).
-export_type([service/0, availability/0]).

%% `crashes' counts the program's exits and failed restarts since the child started. `last_exit'
%% completes "it exited", as in "on signal 11 (SIGSEGV)".
-type service() :: #{name := binary(), node := node(), state := running | restarting,
                     crashes := non_neg_integer(), is_crash_loop := boolean(),
                     last_exit := binary() | none}.
%% Gate is a process that exits when the program is ready, or when its child stops.
-type availability() :: running | {starting, Gate :: pid()} | stopping | unsupervised.

-define(PREFIX, "remora_native:").

%% @doc Sorted by name. A service is listed from the end of its first start until its child stops.
-spec list() -> [service()].
list() ->
    [Service#{is_crash_loop => remora_time:left(LoopUntil) =/= 0}
     || Table <- lists:sort(registered()), <<?PREFIX, _/binary>> <- [atom_to_binary(Table)],
        {service, Service, LoopUntil} <- lookup(Table, service)].

-spec node_name(atom() | binary()) -> node().
node_name(Service) when is_atom(Service) -> node_name(atom_to_binary(Service));
node_name(Service) ->
    case binary:match(Service, <<"@">>) of
        nomatch ->
            [Name, Host] = binary:split(atom_to_binary(node()), <<"@">>),
            binary_to_atom(<<Name/binary, "_", Service/binary, "@", Host/binary>>);
        _ -> binary_to_atom(Service)
    end.

%% @doc The node of a service that this VM supervises or has supervised, by its name or its node's.
-spec find(term()) -> node() | undefined.
find(Service) -> persistent_term:get({?MODULE, Service}, undefined).

-spec child(node()) -> pid() | undefined.
child(undefined) -> undefined;
child(Node) -> whereis(child_name(Node)).

-spec availability(node() | undefined) -> availability().
availability(undefined) -> unsupervised;
availability(Node) ->
    case lookup(child_name(Node), availability) of
        [{availability, Availability}] -> Availability;
        [] -> unsupervised
    end.

%% @doc Makes the caller the child of the service, unless it has one.
-spec claim(binary(), node()) -> boolean().
claim(Name, Node) ->
    try register(child_name(Node), self()) of
        true ->
            _ = ets:new(child_name(Node), [named_table]),
            %% These stay, because a change of a persistent term makes every process collect its
            %% garbage.
            Keys = [Name, binary_to_atom(Name), Node, atom_to_binary(Node)],
            lists:foreach(fun(Key) -> persistent_term:put({?MODULE, Key}, Node) end, Keys),
            true
    catch
        error:badarg -> false
    end.

-spec release(node()) -> true.
release(Node) -> ets:delete(child_name(Node)) andalso unregister(child_name(Node)).

-spec set_availability(node(), availability()) -> true.
set_availability(Node, Availability) -> ets:insert(child_name(Node), {availability, Availability}).

%% @doc list/0 adds `is_crash_loop', which is true until the deadline.
-spec publish(#{node := node(), _ => _}, LoopUntil :: remora_time:deadline()) -> true.
publish(#{node := Node} = Service, LoopUntil) ->
    ets:insert(child_name(Node), {service, Service, LoopUntil}).

lookup(Table, Key) ->
    try ets:lookup(Table, Key)
    catch error:badarg -> []
    end.

child_name(Node) -> binary_to_atom(<<?PREFIX, (atom_to_binary(Node))/binary>>).
