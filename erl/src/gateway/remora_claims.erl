%%% @doc This VM is the authority on the global names of its processes. This module answers the
%%% companions that compare their tables with those claims (cnode/global/reconciler.hpp).
%%%
%%% The claims are the rows of this VM's `global' for its own processes, with the exceptions that
%%% remora_own_names keeps. cnode/global/claims.hpp describes the answers. Other nodes call these
%%% functions, also those of other releases.
%%% @private
-module(remora_claims).

-export([list/4, survey/4, resolve/4]).

-type which() :: all | [Name :: term()].
-type digests() :: #{node() => non_neg_integer()}.
-type listing() :: {Digest :: non_neg_integer(), Knows :: [node()], vm | native | passive,
                    same | [remora_own_names:claim()]}.

-define(ASK_MS, 1_000).

%% @doc The claims of this VM, and which of the nodes its writes reach. The names of a VM that takes
%% no part in `global' are only in its companion's table.
-spec list(Holder :: node(), which(), digests(), [node()]) -> listing() | none.
list(Holder, Which, Digests, Nodes) ->
    case remora_state:mode() =:= visible andalso not remora_state:shares_global() of
        true ->
            answer(call(remora_state:companion(), ?MODULE, list, [Holder, Which, Digests, Nodes]));
        false ->
            Kind = case remora_state:is_up() of true -> vm; false -> passive end,
            Known = [node() | remora_global:known_nodes()],
            listing(remora_own_names:claims(Which), Kind, Known, maps:get(Holder, Digests, none), Nodes)
    end.

listing(Claims, Kind, Known, Given, Nodes) ->
    Knows = [Node || Node <- Nodes, lists:member(Node, Known)],
    case digest(Claims) of
        Given -> {Given, Knows, Kind, same};
        Digest -> {Digest, Knows, Kind, Claims}
    end.

digest(Claims) ->
    lists:sum([erlang:phash2({Name, Pid, Standing}, 1 bsl 32) || {Name, Pid, _, Standing} <- Claims]).

%% @doc The listings of these holders, and this VM's rows that concern them. A holder that does not
%% answer in time is left out. The claims cross the network only if they differ from the rows.
-spec survey([node()], which(), digests(), [node()]) ->
    {[{node(), listing() | none}], [{Name :: term(), pid()}]}.
survey(Holders, Which, Digests, Nodes) ->
    _ = remora_global:known_nodes(), % A backlog of the name server would look like a fault.
    Rows = maps:groups_from_list(fun({_, Pid, _}) -> node(Pid) end, remora_global:rows(Holders, Which)),
    Deadline = remora_time:deadline(?ASK_MS),
    Ask = fun(Holder) ->
              Held = remora_own_names:as_held(maps:get(Holder, Rows, [])),
              Compared = maps:get(Holder, Digests, none),
              Alias = alias([reply]),
              _ = spawn(fun() -> Alias ! {Alias, ask(Holder, Which, Held, Compared, Nodes)} end),
              {Holder, Alias}
          end,
    Listings = lists:flatmap(fun(Asked) -> await(Asked, Deadline) end, lists:map(Ask, Holders)),
    Names = case Which of
                all -> lists:flatmap(fun(Listed) -> names_in(Listed, Rows) end, Listings);
                _ -> Which
            end,
    {Listings, [{Name, Pid} || Name <- Names, {Pid, _} <- [remora_global:registration(Name)]]}.

names_in({Holder, {_, _, _, Claims}}, Rows) when is_list(Claims) ->
    Own = [Name || {Name, _, _} <- maps:get(Holder, Rows, [])],
    maps:keys(maps:from_keys(Own ++ [Name || {Name, _, _, _} <- Claims], []));
names_in(_Listed, _Rows) ->
    [].

await({Holder, Alias}, Deadline) ->
    receive
        {Alias, Listing} -> [{Holder, Listing} || Listing =/= silent]
    after remora_time:left(Deadline) ->
        _ = unalias(Alias),
        receive {Alias, _Late} -> [] after 0 -> [] end
    end.

%% The companion needs no list if it has compared the same claims with the same rows before.
ask(Holder, Which, Held, Compared, Nodes) ->
    Digest = digest(Held),
    Listing = case call(Holder, ?MODULE, list, [Holder, Which, #{Holder => Digest}, Nodes]) of
                  {error, {undef, _}} -> ask_plain_node(Holder, Which, Digest, Nodes);
                  Answer -> answer(Answer)
              end,
    case Listing of
        {Digest, Knows, Kind, same} when Digest =/= Compared -> {Digest, Knows, Kind, Held};
        _ -> Listing
    end.

%% Without this module, a node's rows for its own processes are its claims.
ask_plain_node(Holder, Which, Digest, Nodes) ->
    case call(Holder, ets, select, remora_global:select_arguments([Holder])) of
        {ok, Rows} ->
            Wanted = case Which of
                         all -> Rows;
                         Names -> [Row || {Name, _, _} = Row <- Rows, lists:member(Name, Names)]
                     end,
            case hd(remora_global:known_on_vms([Holder], ?ASK_MS)) of
                {ok, Known} -> listing(remora_own_names:as_held(Wanted), passive, Known, Digest, Nodes);
                Failure -> answer(Failure)
            end;
        Failure ->
            answer(Failure)
    end.

%% It must not dial a node that `global' has just dropped.
call(Node, Module, Function, Arguments) ->
    case Node =:= node() orelse lists:member(Node, nodes(connected)) of
        true -> remora_erpc:call(Node, Module, Function, Arguments, ?ASK_MS);
        false -> {error, {nodedown, Node}}
    end.

answer({ok, Listing}) -> Listing;
answer({error, timeout}) -> silent;
answer({error, _}) -> none.

%% @doc Two VMs that a third node has introduced exchange no names, so each can have its own holder
%% of one. This runs the resolver as their join would have, and gives all nodes the result.
-spec resolve(Name :: term(), Ours :: pid(), Theirs :: pid(), TheirResolver :: term()) -> ok.
resolve(Name, Ours, Theirs, TheirResolver) ->
    WhileLocked =
        fun(Locked) ->
            %% This can wait, so it must not come between the resolver and its result.
            Holders = holders_on(remora_global:members(Locked), Name),
            There = call(node(Theirs), global, whereis_name, [Name]),
            case remora_global:rows([node()], [Name]) of
                [{_, Ours, Resolver}] when There =:= {ok, Theirs} ->
                    Change = decide(Name, {Ours, Resolver}, {Theirs, TheirResolver}),
                    Outdated = remora_global:members(Locked) -- up_to_date(Holders, Change),
                    remora_global:change(Outdated, Change);
                _ ->
                    ok
            end
        end,
    _ = remora_global:while_all_locked(WhileLocked),
    ok.

%% Unlike remora_erpc, this raises nothing in the registrar when the process table is full.
holders_on(Nodes, Name) ->
    Answers = erpc:multicall(Nodes, global, whereis_name, [Name], ?ASK_MS),
    [{Node, Holder} || {Node, {ok, Holder}} <- lists:zip(Nodes, Answers)].

%% As in a join, a node that has the winner keeps its row. A new row would have a new stamp, so an
%% unregister that waits for the lock would take it for a later registration and leave it.
up_to_date(Holders, {register, _Name, Winner, _Resolver}) ->
    [Node || {Node, Holder} <- Holders, Holder =:= Winner];
up_to_date(_Holders, {unregister, _Name}) ->
    [].

decide(Name, {Ours, Resolver}, {Theirs, TheirResolver}) ->
    remora_log:own(warning, "global: ~p and ~p on ~ts both have the name ~0tP, so its policy decides",
                   [Ours, Theirs, node(Theirs), Name, 10]),
    %% As in OTP, a resolver has no timeout.
    case remora_erpc:call(node(), erlang, apply, [Resolver, [Name, Theirs, Ours]], infinity) of
        {ok, Ours} -> {register, Name, Ours, Resolver};
        {ok, Theirs} -> {register, Name, Theirs, TheirResolver};
        _ -> {unregister, Name}
    end.
