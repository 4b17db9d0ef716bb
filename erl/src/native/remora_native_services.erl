%%% @doc The native services that this VM supervises. Each child keeps a table of its own, so a reader never waits for it.
%%% @private
-module(remora_native_services).

-export([list/0]).
-export([claim/1, publish/1]).
-export_type([service/0]).

%% `crashes' counts the program's exits and failed restarts since the child started. `last_exit' completes "it exited", as in
%% "on signal 11 (SIGSEGV)".
-type service() :: #{name := binary(), node := node(), state := running | restarting, crashes := non_neg_integer(),
                     is_crash_loop := boolean(), last_exit := binary() | none}.

-define(PREFIX, "remora_native:").

%% @doc Sorted by name. A service is listed from the end of its first start until its child stops.
-spec list() -> [service()].
list() ->
    Tables = [Name || Name <- lists:sort(registered()), <<?PREFIX, _/binary>> <- [atom_to_binary(Name)]],
    lists:flatmap(fun read/1, Tables).

read(Table) ->
    try [Service || {service, Service} <- ets:lookup(Table, service)]
    catch error:badarg -> []
    end.

%% @doc Makes the caller the child of the service, unless it has one.
-spec claim(node()) -> boolean().
claim(Node) ->
    try register(child_name(Node), self()) of
        true -> is_atom(ets:new(child_name(Node), [named_table]))
    catch
        error:badarg -> false
    end.

-spec publish(service()) -> ok.
publish(#{node := Node} = Service) ->
    true = ets:insert(child_name(Node), {service, Service}),
    ok.

child_name(Node) -> binary_to_atom(<<?PREFIX, (atom_to_binary(Node))/binary>>).
