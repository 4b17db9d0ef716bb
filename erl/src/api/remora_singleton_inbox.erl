%%% @doc Delivers routed messages to the process of a singleton. Before a graceful stop, the turn closes this inbox and waits for
%%% its exit. By then the process has handled its mailbox, and the senders keep all later messages for the next turn.
%%% @private
-module(remora_singleton_inbox).

-export([start_link/3, close/2]).

-spec start_link(pid(), Info :: term(), remora_entity_inbox:deliver()) -> pid().
start_link(Pid, Info, Deliver) ->
    proc_lib:spawn_link(fun() ->
                                _ = process_flag(trap_exit, true),
                                true = link(Pid),
                                serve(Pid, Info, remora_entity_inbox:new(Deliver), 0)
                        end).

-spec close(pid(), Shutdown :: timeout()) -> ok.
close(Inbox, Shutdown) ->
    Inbox ! {close, Shutdown},
    ok.

serve(Pid, Info, Inbox, Shutdown) ->
    case remora_entity_inbox:is_finished(Inbox) orelse receive Any -> {received, Any} end of
        true ->
            true = unlink(Pid),
            remora_entity_process:drain([Pid], Shutdown);
        {received, {close, Time}} -> serve(Pid, Info, remora_entity_inbox:close(Inbox), Time);
        {received, {'EXIT', _ProcessOrParent, Reason}} ->
            _ = remora_entity_inbox:close(remora_entity_inbox:exited(Pid, Reason, Inbox)),
            ok;
        {received, Message} ->
            case remora_entity_inbox:handle(Message, Inbox) of
                {arrived, Next} -> serve(Pid, Info, remora_entity_inbox:deliver(Message, Pid, Info, Next), Shutdown);
                {ok, Next} -> serve(Pid, Info, Next, Shutdown);
                other -> serve(Pid, Info, Inbox, Shutdown)
            end
    end.
