%%% @doc Writes names with this VM's own `global', one at a time. OTP does all the locking.
%%%
%%% `global' waits without a timeout, so the writes run in a process of their own. Its public functions cannot be
%%% cancelled, and act on whoever has the name when they finally get the lock. A write therefore passes the registrar a
%%% function, as they do, which first checks the deadline and that the registration is still the one that was meant.
%%% @private
-module(remora_global_writer).

-export([start_link/0, submit/5, write/3, release/1, held/1, is_meant/2]).
-export([init/1]).

-export_type([request/0, answer/0]).

-type request() :: {register | re_register, Name :: term(), pid(), Resolve :: fun()} | {unregister, Name :: term()}.
-type registration() :: remora_global:registration().
%% A visible companion gives the same answers. `expired' means that the deadline has passed and nothing was changed.
-type answer() :: yes | ok | {no, {taken, pid()} | named} | {error, {timeout, node()}} | expired.

-define(LOOKUP_MS, 500).

%% @doc The caller gets `{remora_global_writer, Id, answer()}' for each write, and must limit how many wait.
-spec start_link() -> pid().
start_link() -> proc_lib:spawn_link(?MODULE, init, [self()]).

-spec submit(pid(), Id :: term(), request(), Meant :: [registration()] | any, remora_time:deadline()) -> ok.
submit(Writer, Id, Request, Meant, Deadline) ->
    Writer ! {write, Id, Request, Meant, Deadline},
    ok.

-spec init(pid()) -> no_return().
init(Owner) ->
    _ = process_flag(trap_exit, true), % `global' finishes a write even if its caller is gone.
    serve(Owner).

serve(Owner) ->
    receive
        {write, Id, Request, Meant, Deadline} ->
            Answer = write(Request, Meant, Deadline),
            Owner ! {?MODULE, Id, Answer},
            case {is_process_alive(Owner), Answer} of
                {false, _} -> undo(Request, Answer), exit(normal);
                {_, {error, {timeout, _}}} -> refuse_waiting(Answer, Owner);
                _ -> ok
            end;
        {'EXIT', _, Reason} -> exit(Reason);
        _Other -> ok
    end,
    serve(Owner).

%% The caller has been told that the registration failed, and no table has it.
undo({_, Name, Pid, _}, yes) -> lists:foreach(fun release/1, lists:filtermap(fun held/1, [{Name, Pid}]));
undo(_Request, _Answer) -> ok.

%% @doc The registration, if this process has the name now.
-spec held({Name :: term(), pid()}) -> {true, {Name :: term(), registration()}} | false.
held({Name, Pid}) ->
    case remora_global:registration(Name) of
        {Pid, _} = Registration -> {true, {Name, Registration}};
        _ -> false
    end.

%% @doc Removes this registration, however long that takes. A node that hangs is disconnected after net_ticktime.
-spec release({Name :: term(), registration()}) -> ok.
release({Name, Registration} = Held) ->
    case write({unregister, Name}, [Registration], infinity) of
        {error, {timeout, _}} -> release(Held);
        _ -> ok
    end.

%% These writes have waited for the same node.
refuse_waiting(Timeout, Owner) ->
    receive
        {write, Id, Request, Meant, Deadline} ->
            Owner ! {?MODULE, Id, case check(Request, Meant, Deadline) of
                                      proceed -> Timeout;
                                      Answer -> Answer
                                  end},
            refuse_waiting(Timeout, Owner)
    after 0 -> ok
    end.

%% @doc The write runs in the caller.
-spec write(request(), Meant :: [registration()] | any, remora_time:deadline()) -> answer().
write(Request, Meant, Deadline) ->
    case check(Request, Meant, Deadline) of
        proceed -> carry_out(Request, Meant, Deadline);
        Answer -> Answer
    end.

carry_out(Request, Meant, Deadline) ->
    WhileLocked = fun(Nodes) ->
                      case check(Request, Meant, Deadline) of
                          proceed -> commit(Request, Nodes);
                          Answer -> Answer
                      end
                  end,
    case remora_global:while_all_locked(WhileLocked) of
        {error, unknown_release} -> write_publicly(Request);
        Result -> Result
    end.

%% Nothing is checked under the lock, so a write that waits for it can be late.
write_publicly({register, Name, Pid, Resolve}) ->
    case {global:register_name(Name, Pid, Resolve), global:whereis_name(Name)} of
        {yes, _} -> yes;
        {no, undefined} -> {no, named};
        {no, Holder} -> {no, {taken, Holder}}
    end;
write_publicly({re_register, Name, Pid, Resolve}) ->
    global:re_register_name(Name, Pid, Resolve);
write_publicly({unregister, Name}) ->
    _ = global:unregister_name(Name),
    ok.

%% `register' would replace a holder that this VM lacks without a conflict.
commit({register, Name, Pid, Resolve}, Locked) ->
    Doubted = doubted(Locked),
    Answers = remora_erpc:multicall(Doubted, global, whereis_name, [Name], ?LOOKUP_MS),
    case [Holder || {Node, {ok, Holder}} <- lists:zip(Doubted, Answers),
                    is_pid(Holder), node(Holder) =:= Node, Holder =/= Pid] of
        [] ->
            commit({re_register, Name, Pid, Resolve}, Locked);
        [Holder | _] ->
            ok = remora_global:doubt_rows([node(Holder)]),
            {no, {taken, Holder}}
    end;
commit({re_register, Name, Pid, Resolve}, Locked) ->
    Members = remora_global:members(Locked),
    ok = remora_global:change(companion_to_release(Name, Pid, Members), {unregister, Name}),
    ok = remora_global:change(Members, {register, Name, Pid, Resolve}),
    yes;
commit({unregister, _} = Request, Locked) ->
    remora_global:change(remora_global:members(Locked), Request).

%% The nodes whose names this VM may lack until its companion has compared them. Two nodes that a
%% third one introduces exchange none, and after a loss, a write for any member may have missed it.
doubted(Locked) ->
    Connected = ordsets:from_list(remora_global:connected(Locked)),
    case remora_time:left(remora_state:names_in_doubt_until()) of
        0 -> ordsets:intersection(remora_state:newcomers(), Connected);
        _ -> Connected
    end.

%% The companion passes on the end of a holder on a node that this VM lacks only for an `unregister'
%% (cnode/global/recall.cpp).
companion_to_release(Name, Successor, Members) ->
    [Node || {Holder, _} <- [remora_global:registration(Name)], Holder =/= Successor,
             not lists:member(node(Holder), Members ++ nodes(hidden)),
             Node <- Members, Node =:= remora_state:companion()].

%% Returns the answer if the write would change nothing.
check(Request, Meant, Deadline) ->
    case {remora_time:left(Deadline), Request, remora_global:registration(element(2, Request))} of
        {0, _, _} -> expired;
        {_, {unregister, _}, none} -> ok;
        {_, {re_register, _, _, _}, none} -> proceed;
        {_, {register, _, Pid, _}, none} ->
            case remora_global:has_name(Pid) of
                true -> {no, named};
                false -> proceed
            end;
        {_, {register, _, _, _}, {Holder, _}} -> {no, {taken, Holder}};
        {_, _, {Holder, _} = Current} ->
            case is_meant(Current, Meant) of
                true -> proceed;
                false -> {no, {taken, Holder}}
            end
    end.

-spec is_meant(registration() | none, [registration()] | any) -> boolean().
is_meant(none, _Meant) -> false;
is_meant(_Current, any) -> true;
is_meant({Pid, _} = Current, Meant) -> lists:member(Current, Meant) orelse lists:member({Pid, any}, Meant).
