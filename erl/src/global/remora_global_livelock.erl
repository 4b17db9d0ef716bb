%%% @doc Ends a livelock of two name servers that keep cancelling each other's request to join.
%%%
%%% It begins when the request for one connection arrives over the next. That is likely when an
%%% expelled VM resumes, because its stale notices close the connections that it has just made. Each
%%% request then causes another, until one side takes no part for a moment. These functions run in the
%%% name server (remora_global_guard).
%%% @private
-module(remora_global_livelock).

-export([new/0, observe/3]).

-export_type([cancels/0]).

-define(CANCELS_MAX, 20).
-define(PAUSE_MS, 200).

-opaque cancels() :: #{node() => pos_integer()}.

-spec new() -> cancels().
new() -> #{}.

-spec observe(sys:system_event(), Known :: map(), cancels()) -> cancels().
observe({in, {cancel_connect, Node, _Tag}}, Known, Cancels) when not is_map_key(Node, Known) ->
    case {Known, maps:get(Node, Cancels, 0)} of
        {#{{connection_id, Node} := Connection}, ?CANCELS_MAX} ->
            ok = pause_join(Node, Connection),
            maps:remove(Node, Cancels);
        {#{{connection_id, Node} := _}, Count} ->
            Cancels#{Node => Count + 1};
        _ ->
            Cancels
    end;
observe({in, {nodedown, Node, _Info}}, _Known, Cancels) ->
    maps:remove(Node, Cancels);
observe(_Event, _Known, Cancels) ->
    Cancels.

%% Both messages count only for that connection. The other side may pause too, and must not end its
%% pause at the same moment.
pause_join(Node, Connection) ->
    self() ! {group_nodedown, Node, Connection},
    Pause = ?PAUSE_MS + erlang:phash2(make_ref(), ?PAUSE_MS),
    _ = erlang:send_after(Pause, self(), {group_nodeup, Node, Connection}),
    ok.
