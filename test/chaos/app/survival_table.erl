%% A mnesia table with a copy on each VM that stays. Unlike `global' and `pg', mnesia does not heal
%% after a lost connection.
-module(survival_table).

-export([start/0, view/0]).

-define(TABLE, ?MODULE).
-define(PERIOD_MS, 500).

start() ->
    case is_staying() of
        true -> start_replica();
        false -> ok
    end.

%% The harness starts one replica after the other.
start_replica() ->
    ok = mnesia:start(),
    {ok, _} = mnesia:change_config(extra_db_nodes, comparison_app:staying()),
    {atomic, ok} = case lists:member(?TABLE, mnesia:system_info(tables)) of
                       false -> mnesia:create_table(?TABLE, []);
                       true -> mnesia:add_table_copy(?TABLE, node(), ram_copies)
                   end,
    comparison_load:every(?PERIOD_MS, 0, fun(_) -> write() end),
    ok.

write() -> comparison_load:recorded(write, #{}, fun write/1).

write(Id) ->
    case mnesia:transaction(fun() -> mnesia:write({?TABLE, Id, written}) end) of
        {atomic, ok} -> ok;
        {aborted, Reason} -> {error, Reason}
    end.

view() ->
    case is_staying() of
        true -> #{running => mnesia:system_info(running_db_nodes),
                  keys => mnesia:dirty_all_keys(?TABLE)};
        false -> none
    end.

is_staying() -> lists:member(node(), comparison_app:staying()).
