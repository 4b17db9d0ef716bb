%%% @doc The Erlang side of the Gleam modules remora, remora/binary and remora/install: starting, stopping and events.
%%% @private
-module(remora_ffi).

-export([start_link/3, shutdown/1, drain/1, undrain/0, status/0, subscribe_events/2, locate/1, program_version/1, install/0]).

-import(remora_shared_ffi, [done/1, listener/1, name_text/1]).
-import(remora_text, [text/1, shown/1]).

-define(NAME, {?MODULE, name}). % of the builder, for status/0
-define(NEW_ATOMS_MAX, 1_000_000). % a VM has room for 1,048,576 and ends when they are spent

-type text() :: binary().
-type option(T) :: {some, T} | none.
-type forward() :: fun((term()) -> term()).
-type unavailable() :: not_running | timeout.

%% ---- remora ---------------------------------------------------------------------------------------------------------

%% Each option is a constructor of remora/internal/start_option.gleam. The latest comes first, and counts.
-spec start_link([term()], option(text()), [option({remora_relay:owner(), forward()})]) -> {ok, pid()} | {error, term()}.
start_link(Options, Name, Listeners) ->
    Given = maps:from_list([option(Option) || Option <- lists:reverse(Options)]),
    case atom_budget(Given) of
        {ok, Ready} ->
            Subscribe = fun() -> lists:foreach(fun listen_from_start/1, [Listener || {some, Listener} <- Listeners]) end,
            started(remora_sup:start_link(Ready#{{remora_sup, subscribe} => Subscribe}), maps:get(binary, Given, search), Name);
        {error, _} = Error -> Error
    end.

option({require, Pairs}) -> {require, maps:from_list(Pairs)};
option({log_level, Level}) -> {log_level, remora_settings_ffi:level_out(Level)};
option({discovery, Sources, Settings}) -> {discovery, remora_discovery_ffi:options(Sources, Settings)};
option({membership, {options, Settings}}) -> {membership, remora_membership_ffi:options(Settings)};
option({election, {options, Settings}}) -> {election, remora_election_ffi:options(Settings)};
option({_, _} = Option) -> Option.

%% The budget is set here, because the names of the scopes become atoms before the start.
atom_budget(#{max_new_atoms := Max} = Given) when Max >= 0, Max =< ?NEW_ATOMS_MAX ->
    remora_settings_ffi:put_max_new_atoms(Max),
    scopes(maps:remove(max_new_atoms, Given));
atom_budget(#{max_new_atoms := Max}) -> {error, {invalid_option, <<"with_max_new_atoms">>, integer_to_binary(Max)}};
atom_budget(Given) -> scopes(Given).

scopes(Given) ->
    Atoms = [{Scope, remora_atoms:scope(Scope)} || Scope <- maps:get(pg_scopes, Given, [])],
    case [Scope || {Scope, {error, _}} <- Atoms] of
        [] -> {ok, Given#{pg_scopes => [Atom || {_, {ok, Atom}} <- Atoms]}};
        [Wrong | _] -> {error, {scope_not_allowed, Wrong}}
    end.

%% Each start subscribes the builder's listeners, so they must not outlive this one. A start that fails before the
%% companion is up has no `Stopped'.
listen_from_start({Owner, Forward}) ->
    listen_to_events(Owner, Forward, fun() -> get(companion) =:= undefined orelse Forward(stopped) end, remora_info).

started({ok, Pid}, _, Name) ->
    persistent_term:put(?NAME, Name),
    {ok, Pid};
started({error, {binary, _} = Reason}, Binary, _) ->
    Path = case remora_binary:locate(Binary) of
               {ok, Found} -> text(Found);
               {error, _} -> <<>>
           end,
    {error, {binary_failed, binary_error(Path, Reason)}};
started({error, Reason}, _, _) -> {error, start_error(Reason)}.

start_error(not_distributed) -> not_distributed;
start_error({already_started, Pid}) -> {already_started, Pid};
start_error({option, Key, Value}) -> {invalid_option, option_name(Key), shown(Value)};
start_error({discovery_option, Key, Text}) -> {invalid_discovery, shown(Key), Text};
start_error({membership_option, Key, Text}) -> {invalid_membership, shown(Key), Text};
start_error({election_option, Key, Text}) -> {invalid_election, shown(Key), Text};
start_error({companion, {usage, Text}}) -> {usage_refused, text(Text)};
start_error({companion, {name_taken, Text}}) -> {name_taken, text(Text)};
start_error({companion, {no_epmd, Text}}) -> {no_epmd, text(Text)};
start_error({companion, {Address, Text}}) when Address =:= address_in_use; Address =:= bad_address ->
    {address_unavailable, text(Text)};
start_error({companion, {exit_status, Status, Text}}) -> {companion_ended, Status, text(Text)};
start_error({companion, {timeout, Ms}}) -> {start_timeout, Ms};
start_error({companion, {cookie_mismatch, Node}}) -> {cookie_mismatch, text(Node)};
start_error({companion, {unreachable, Node}}) -> {unreachable, text(Node)};
start_error(Reason) -> {start_failed, remora_error:format(Reason)}.

%% As the builder calls them.
option_name(companion) -> <<"with_node_name">>;
option_name(cookie_file) -> <<"with_cookie_file">>;
option_name(config) -> <<"with_config_file">>;
option_name(metrics) -> <<"with_metrics">>;
option_name(metrics_token_file) -> <<"with_metrics_token_file">>;
option_name(binary) -> <<"with_binary">>;
option_name(start_timeout) -> <<"with_start_timeout">>;
option_name(call_timeout) -> <<"with_call_timeout">>;
option_name(drain_timeout) -> <<"with_drain_timeout">>;
option_name(Key) -> shown(Key).

%% By a process of its own, for the time limit. The process that started it is linked to it; this one has to outlive it.
-spec shutdown(integer()) -> {ok, nil} | {error, {unavailable, unavailable()}}.
shutdown(Ms) ->
    case erlang:whereis(remora_sup) of
        undefined -> ok;
        Sup -> unlink(Sup)
    end,
    case remora_lookup:await(remora_lookup:async(fun remora_sup:stop/0), remora_time:limited(Ms)) of
        {ok, ok} -> {ok, nil};
        {ok, {error, not_running}} -> {error, {unavailable, not_running}};
        _ -> {error, {unavailable, timeout}}
    end.

-spec drain(integer()) -> {ok, nil} | {error, term()}.
drain(Ms) ->
    case remora_cluster:drain(remora_time:limited(Ms)) of
        ok -> {ok, nil};
        {error, {left, Left}} -> {error, {still_there, Left}};
        {error, Why} -> {error, {drain_unavailable, Why}}
    end.

-spec undrain() -> {ok, nil} | {error, unavailable()}.
undrain() -> done(remora_cluster:undrain()).

-spec status() -> {ok, tuple()} | {error, unavailable()}.
status() ->
    case remora_door:call(remora_door:hello()) of
        {ok, {ok, #{node := Node, version := Version, creation := Creation, os_pid := OsPid}}} ->
            Nodes = case remora_cluster_ffi:nodes() of {ok, All} -> All; {error, _} -> [] end,
            {ok, {status, persistent_term:get(?NAME, none), text(Node), Version, OsPid, Creation, Nodes}};
        {error, timeout} -> {error, timeout};
        _ -> {error, not_running}
    end.

%% First what is now, then what comes; a node that comes in between is told once.
-spec subscribe_events(remora_relay:owner(), forward()) -> {ok, pid()} | {error, not_running}.
subscribe_events(Owner, Forward) -> listen_to_events(Owner, Forward, fun() -> Forward(stopped) end, remora_subscriptions).

listen_to_events(Owner, Forward, Ended, Lifetime) ->
    Subscribe = fun() ->
                    case remora_events:subscribe() of
                        {ok, Ref} -> tell_now(Forward), {ok, Ref};
                        Error -> Error
                    end
                end,
    Handle = fun(companion_up) -> tell_now(Forward); % who subscribed while it was away hears of the nodes only now
                (Event) -> tell_all(Forward, event(Event))
             end,
    listener(remora_relay:listen(Owner, Subscribe, Handle, Ended, Lifetime)).

tell_now(Forward) ->
    case remora_cluster_ffi:nodes() of
        {ok, Nodes} ->
            Up = [{node_up, Node} || Node <- Nodes, remora_mirror:node_state(Node) =/= died],
            tell_all(Forward, [companion_up | Up] ++ [draining || is_drained()]);
        {error, _} -> ok
    end.

is_drained() ->
    try remora_services:is_drained()
    catch error:badarg -> false % remora has stopped.
    end.

tell_all(Forward, Events) -> lists:foreach(fun(Event) -> is_news(Event) andalso Forward(Event) end, Events).

%% In the listener: what is believed to be up, so that nothing comes up twice.
is_news(companion_up) -> put(companion, up) =/= up;
is_news({companion_down, _}) -> put(companion, down), true;
is_news({node_up, Node}) -> put({node, Node}, up) =/= up;
is_news({node_down, Node, _}) -> erase({node, Node}), true;
is_news(draining) -> put(draining, true) =/= true;
is_news(undrained) -> erase(draining) =:= true;
is_news(_) -> true.

event({companion_down, Reason}) -> [{companion_down, companion_reason(Reason)}];
event({node_up, Node}) -> [{node_up, text(Node)} || Node =/= node()];
event({node_down, Node, Reason}) -> [{node_down, text(Node), text(Reason)} || Node =/= node()];
event({name_lost, Name, none}) -> [{name_lost, Text, none} || {ok, Text} <- [name_text(Name)]];
event({name_lost, Name, Holder}) -> [{name_lost, Text, {some, Holder}} || {ok, Text} <- [name_text(Name)]];
event({membership_lost, Scope, Group, Pid}) ->
    [{membership_lost, text(Scope), Text, Pid} || {ok, Text} <- [name_text(Group)]];
event(Drain) when Drain =:= draining; Drain =:= undrained -> [Drain];
event(Other) -> remora_discovery_ffi:event(Other).

companion_reason({exit_status, Status, Text}) ->
    iolist_to_binary(["exit code ", integer_to_binary(Status), ": ", text(Text)]);
companion_reason(Reason) -> text(Reason).

%% ---- binary ---------------------------------------------------------------------------------------------------------

-spec locate(search | {at, text()}) -> {ok, text()} | {error, term()}.
locate(Where) ->
    case remora_binary:locate(Where) of
        {ok, Path} -> {ok, text(Path)};
        {error, Reason} -> {error, binary_error(<<>>, Reason)}
    end.

-spec program_version(text()) -> {ok, text()} | {error, term()}.
program_version(Path) ->
    case remora_binary:version(unicode:characters_to_list(Path)) of
        {ok, Version} ->
            case remora_binary:is_wanted(Version) of
                true -> {ok, Version};
                false -> {error, {wrong_version, Path, Version, remora_binary:wanted()}}
            end;
        {error, Reason} -> {error, binary_error(Path, Reason)}
    end.

%% What follows `gleam run -m remora/install'.
-spec install() -> nil.
install() -> ok = remora_install:main(init:get_plain_arguments()), nil.

binary_error(_, {binary, {not_found, Searched}}) -> {not_found, [text(Place) || Place <- Searched]};
binary_error(_, {binary, {not_executable, Path}}) -> {not_executable, text(Path)};
binary_error(Path, {binary, {wrong_version, Found, Wanted}}) -> {wrong_version, Path, text(Found), text(Wanted)}.
