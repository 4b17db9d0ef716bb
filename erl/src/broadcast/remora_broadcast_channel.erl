%%% @doc Carries batches of broadcasts to one node. A writer on this VM starts a receiver on that
%%% node, and each exits with the other. The receiver needs only this code, so it is not affected
%%% when remora restarts there. To a node without the code, the writer sends a copy for each member.
%%%
%%% The sender decides who the members are. Both ends remember the last list of each group, so only
%%% its changes travel. The messages between them are a protocol between releases.
%%% @private
-module(remora_broadcast_channel).

-export([start_link/1, write/2]).
%% Other VMs call this.
-export([start_receiver/1]).
%% These are spawned, or resumed after hibernation.
-export([init_writer/2, write_copies/1, write_batches/3, init_receiver/1, receive_batches/2]).

-define(IDLE_MS, 5_000). % An idle process hibernates, which frees its last batch.
-define(LISTS_BYTES_MAX, (8 bsl 20)).

-type encoded() :: binary() | {term, term()}.
-type change() :: {Group :: term(), Joined :: [pid()], Left :: [pid()], Messages :: [encoded()]}.
-type lists() :: #{Group :: term() => {[pid()], remora_broadcast_members:routes()}}.
-type known() :: {Bytes :: non_neg_integer(), #{Group :: term() => Members :: binary()}}.

%% @doc The writer exits with `noconnection' if the node is lost or cannot be reached.
-spec start_link(node()) -> pid().
start_link(Node) -> spawn_link(?MODULE, init_writer, [self(), Node]).

%% @doc The writer answers `{delivered, Node}' once no later signal can overtake the batch.
-spec write(pid(), [remora_broadcast_queue:run()]) -> ok.
write(Writer, Runs) ->
    Writer ! {write, Runs},
    ok.

-spec init_writer(pid(), node()) -> no_return().
init_writer(Server, Node) ->
    Confirm = fun() -> Server ! {delivered, Node} end,
    try erpc:call(Node, ?MODULE, start_receiver, [self()]) of
        Receiver ->
            _ = monitor(process, Receiver),
            write_batches(Receiver, Confirm, {0, #{}})
    catch
        error:{erpc, noconnection} ->
            exit(noconnection);
        _:_ ->
            true = monitor_node(Node, true),
            write_copies(fun() -> await_arrival_before_stop(Node), Confirm() end)
    end.

%% The VM may halt next, which discards what is still in the connection's buffers.
-spec await_arrival_before_stop(node()) -> ok.
await_arrival_before_stop(Node) ->
    IsStopping = remora_state:is_vm_stopping() orelse not remora_state:is_up(),
    _ = IsStopping andalso rpc:call(Node, erlang, node, []),
    ok.

-spec write_copies(fun(() -> term())) -> no_return().
write_copies(Confirm) ->
    receive
        {write, Runs} -> lists:foreach(fun send_copies/1, Runs);
        {nodedown, _} -> exit(noconnection)
    after ?IDLE_MS -> erlang:hibernate(?MODULE, write_copies, [Confirm])
    end,
    _ = Confirm(),
    write_copies(Confirm).

-spec send_copies(remora_broadcast_queue:run()) -> ok.
send_copies({_, Members, Messages}) ->
    Pids = binary_to_term(Members),
    _ = [erlang:send(Pid, Message, [noconnect]) =:= ok orelse exit(noconnection)
         || Message <- decode(Messages), Pid <- Pids],
    ok.

-spec write_batches(pid(), fun(() -> term()), known()) -> no_return().
write_batches(Receiver, Confirm, {Bytes, _}) when Bytes > ?LISTS_BYTES_MAX ->
    _ = erlang:send(Receiver, forget, [noconnect]),
    write_batches(Receiver, Confirm, {0, #{}});
write_batches(Receiver, Confirm, Known) ->
    receive
        {write, Runs} ->
            {Changes, Next} = lists:mapfoldl(fun to_change/2, Known, Runs),
            _ = erlang:send(Receiver, {deliver, Changes}, [noconnect]),
            write_batches(Receiver, Confirm, Next);
        delivered ->
            _ = Confirm(),
            write_batches(Receiver, Confirm, Known);
        {'DOWN', _, process, Receiver, Reason} ->
            exit(Reason)
    after ?IDLE_MS -> erlang:hibernate(?MODULE, write_batches, [Receiver, Confirm, Known])
    end.

-spec to_change(remora_broadcast_queue:run(), known()) -> {change(), known()}.
to_change({Group, Members, Messages}, {Bytes, Lists} = Known) ->
    case Lists of
        #{Group := Members} ->
            {{Group, [], [], Messages}, Known};
        #{Group := Before} ->
            [Old, New] = decode([Before, Members]),
            {{Group, New -- Old, Old -- New, Messages},
             {Bytes + byte_size(Members) - byte_size(Before), Lists#{Group := Members}}};
        #{} ->
            {{Group, binary_to_term(Members), [], Messages},
             {Bytes + erlang:external_size({Group, Members}), Lists#{Group => Members}}}
    end.

-spec start_receiver(Writer :: pid()) -> pid().
start_receiver(Writer) -> spawn(?MODULE, init_receiver, [Writer]).

%% The previous receiver for the same node may still be delivering its last batch.
-spec init_receiver(pid()) -> ok.
init_receiver(Writer) ->
    Name = list_to_atom(lists:sublist("remora_broadcast_from_" ++ atom_to_list(node(Writer)), 255)),
    try register(Name, self()) of
        true ->
            _ = monitor(process, Writer),
            receive_batches(Writer, #{})
    catch
        error:badarg ->
            Previous = monitor(process, Name),
            receive {'DOWN', Previous, process, _, _} -> init_receiver(Writer) end
    end.

-spec receive_batches(pid(), lists()) -> ok.
receive_batches(Writer, Lists) ->
    receive
        {deliver, Changes} ->
            Next = lists:foldl(fun deliver/2, Lists, Changes),
            _ = erlang:send(Writer, delivered, [noconnect]),
            receive_batches(Writer, Next);
        forget -> receive_batches(Writer, #{});
        {'DOWN', _, process, Writer, _} -> ok;
        _ -> receive_batches(Writer, Lists)
    after ?IDLE_MS -> erlang:hibernate(?MODULE, receive_batches, [Writer, Lists])
    end.

-spec deliver(change(), lists()) -> lists().
deliver({Group, Joined, Left, Messages}, Lists) ->
    {Before, Routes} = maps:get(Group, Lists, {[], none}),
    Pids = Joined ++ (Before -- Left),
    Lists#{Group => {Pids, remora_broadcast_members:deliver(Pids, decode(Messages), Routes)}}.

-spec decode([encoded()]) -> [term()].
decode(Encoded) ->
    lists:map(fun({term, Term}) -> Term;
                 (Binary) -> binary_to_term(Binary)
              end, Encoded).
