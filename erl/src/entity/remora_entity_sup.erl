%%% @doc The supervisor of one kind on a VM. Entities are not its children, so their crashes count against no restart limit.
%%% @private
-module(remora_entity_sup).
-behaviour(supervisor).

-export([start_link/3]).
-export([init/1]).

-include("remora_entity.hrl").

%% @doc The `Placement' modules tell the senders who owns the shards. Each has a start_link/1 that takes the kind.
-spec start_link(remora_entity_kind:id(), remora_entity_kind:options(), Placement :: [module()]) -> supervisor:startlink_ret().
start_link(Id, Options, Placement) ->
    Start = fun() ->
                    case [Pid || {ok, #kind{supervisor = Pid}} <- [remora_entity_kind:find(Id)], is_process_alive(Pid)] of
                        [Pid] -> {error, {already_started, Pid}};
                        [] -> supervisor:start_link(?MODULE, {Id, Options, Placement})
                    end
            end,
    %% The lock is local, and stands in for a registered name, which would be an atom.
    global:trans({{?MODULE, Id}, self()}, Start, [node()]).

-spec init({remora_entity_kind:id(), remora_entity_kind:options(), [module()]}) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init({Id, Options, Placement}) ->
    Kind = remora_entity_kind:create(Id, Options),
    Child = fun(Module, Shutdown) ->
                    #{id => Module, start => {Module, start_link, [Kind]}, shutdown => Shutdown}
            end,
    Observers = [Child(Module, brutal_kill) || Module <- [remora_entity_reporter, remora_entity_telemetry]],
    Senders = [#{id => {sender, Shard}, start => {remora_entity_sender, start_link, [Shard, Kind]}}
               || Shard <- remora_entity_kind:shards(Kind)],
    Children = Observers ++ Senders
        ++ [Child(Module, infinity) || Module <- Placement ++ [remora_entity_departure]],
    {ok, {#{intensity => 2 * length(Children), period => 5}, Children}}.
