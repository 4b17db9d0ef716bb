%%% @doc Finds and ends the processes below a process: those that a member of the tree has spawned and is linked to.
%%% @private
-module(remora_tree).

-export([below/1, children/1, is_child/2, is_supervisor/1, describe/2, orphans_of/1]).
-export([kill/1, shut_down_rest/1]).

%% @doc The roots and all below them, parents first. A supervisor that is killed in this order restarts nothing.
-spec below([pid()]) -> [pid()].
below(Roots) -> below(Roots, maps:from_keys(Roots, [])).

below([], _Members) -> [];
below(Level, Members) ->
    Children = lists:usort([Pid || Member <- Level, Pid <- local_links(Member), not is_map_key(Pid, Members),
                                   is_map_key(parent(Pid), Members)]),
    Level ++ below(Children, maps:merge(Members, maps:from_keys(Children, []))).

-spec children(pid()) -> [pid()].
children(Parent) -> [Pid || Pid <- local_links(Parent), parent(Pid) =:= Parent].

-spec is_child(term(), Parent :: pid()) -> boolean().
is_child(Pid, Parent) -> is_pid(Pid) andalso node(Pid) =:= node() andalso parent(Pid) =:= Parent.

%% @doc Kills the roots and all below them, and returns them.
-spec kill([pid()]) -> [pid()].
kill(Roots) ->
    Tree = below(Roots),
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Tree),
    Tree.

%% @doc Ends what is left of a tree whose root has exited, because a link does not pass on the reason
%% `normal'. Processes that trap exits have heard of it from their own parents.
-spec shut_down_rest([pid()]) -> ok.
shut_down_rest(Tree) ->
    lists:foreach(fun(Pid) -> exit(Pid, shutdown) end,
                  [Pid || Pid <- Tree, node(Pid) =:= node(),
                          process_info(Pid, trap_exit) =:= {trap_exit, false}]).

-spec is_supervisor(pid()) -> boolean().
is_supervisor(Pid) ->
    case node(Pid) =:= node() andalso proc_lib:initial_call(Pid) of
        {supervisor, _, _} -> true;
        _ -> false
    end.

%% @doc The `type' and `modules' that a child specification would give the process. As there, the default is the module of
%% its start function.
-spec describe(pid(), module()) -> {worker | supervisor, [module()] | dynamic}.
describe(Pid, StartModule) ->
    case node(Pid) =:= node() andalso proc_lib:initial_call(Pid) of
        {supervisor, Module, _} -> {supervisor, [Module]};
        {gen_event, _, _} -> {worker, dynamic};
        {Module, init, [_]} -> {worker, [Module]};
        _ -> {worker, [StartModule]}
    end.

%% @doc The links of a process that was killed are gone, so this looks at every process of the VM.
-spec orphans_of(pid()) -> [pid()].
orphans_of(Parent) -> [Pid || Pid <- processes(), parent(Pid) =:= Parent].

local_links(Member) ->
    case node(Member) =:= node() andalso process_info(Member, links) of
        {links, Links} -> [Pid || Pid <- Links, is_pid(Pid), node(Pid) =:= node()];
        _ -> []
    end.

parent(Pid) ->
    case process_info(Pid, parent) of
        {parent, Parent} -> Parent;
        undefined -> undefined
    end.
