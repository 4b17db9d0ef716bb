%%% @doc What happens to the companion and its nodes, as messages.
%%%
%%% {remora_event, Ref, Event}:
%%%
%%% <ul>
%%% <li>`companion_up': calls reach the companion from here on.</li>
%%% <li>`{companion_down, Reason}': reads, local writes and RPC go on, other writes wait, and calls such as `status' are answered
%%%     `{error, not_running}'. It is started again (or, when
%%%     it is managed elsewhere, waited for), told again what this VM had registered and joined, and then there is
%%%     `companion_up'. Reasons: `{exit_status, Status, LastText}', `connection_lost', `hung', `stopped', `shim_restarted',
%%%     `mirror_restarted'.</li>
%%% <li>`{node_up, Node}', `{node_down, Node, Reason}': a node has come or gone; the
%%%     reason is one word. With membership, a node that hangs is down with the reason `died', long before its connection is
%%%     lost, and up again if it resumes. These are the events of {@link remora_monitor}.</li>
%%% <li>`{name_lost, Name, Holder}': Holder has got a global name that this VM registered for one of its processes,
%%%     and not by this VM's own `re_register'. It is `none' if the name was unregistered, or our process was given another
%%%     one, while the companion was away, and when a Gleam subject has lost a conflict.</li>
%%% <li>`{membership_lost, Scope, Group, Pid}': the companion refused a membership that we had before, because its
%%%     scope is not there.</li>
%%% <li>`draining', `undrained': a {@link remora_cluster:drain/1. drain} has begun, or was cancelled.
%%%     Take no new work meanwhile. The drain does not wait for subscribers.</li>
%%% </ul>
%%%
%%% Of discovery, while it runs ({@link remora_discovery}):
%%%
%%% <ul>
%%% <li>`{refreshed, Result}': a round has ended; what remora_discovery:refresh/1 gives.</li>
%%% <li>`{connect_failed, Side, Node, Reason, Ms}': an attempt to connect a listed node failed, why in one word, and how
%%%     long until the next one. Side: which of the two tried, `app' (this VM) or `companion'. What is no name, or no
%%%     word, is text.</li>
%%% <li>`{dropped, Side, Node}': it was disconnected, as no source lists it any more.</li>
%%% <li>`{source_failed, Source, Cause, Text}': a source could not be asked, or only in part. Nobody is disconnected for
%%%     it.</li>
%%% <li>`paused', `resumed', `stopped': by remora_discovery:pause/1, resume/1, shutdown/1.</li>
%%% </ul>
%%%
%%% A subscription outlives companions; it ends with its process, or by {@link unsubscribe/1}.
-module(remora_events).

-export([subscribe/0, unsubscribe/1]).

-export_type([event/0]).

-type event() :: companion_up
               | {companion_down, Reason :: term()}
               | {node_up, node()}
               | {node_down, node(), Reason :: atom()}
               | {name_lost, Name :: term(), Holder :: pid() | none}
               | {membership_lost, Scope :: atom(), Group :: term(), pid()}
               | {refreshed, remora_discovery:result()}
               | {connect_failed, remora_discovery:side(), node() | binary(), Reason :: atom() | binary(), Ms :: non_neg_integer()}
               | {dropped, remora_discovery:side(), node() | binary()}
               | {source_failed, Source :: binary(), Cause :: atom(), Text :: binary()}
               | draining | undrained
               | paused | resumed | stopped.

%% @doc The calling process gets `{remora_event, Ref, Event}' from here on.
-spec subscribe() -> {ok, reference()} | {error, not_running}.
subscribe() -> remora_subscriptions:subscribe(events, self()).

%% @doc No more of them. Those that are in the caller's mailbox are taken out.
-spec unsubscribe(reference()) -> ok | {error, not_running}.
unsubscribe(Ref) -> remora_subscriptions:unsubscribe(Ref).
