%%% @doc The companion's door, as this VM's processes call it: the only place that spells the shapes of its requests
%%% (but {calls, ..}, which is remora_line's, and those for names, groups, RPC and monitors, which are remora_shim's).
%%%
%%% The door is a gen_server, registered as `remora' on the companion. A caller that is alone calls it directly; many at a
%%% time share messages (remora_line). What can go wrong is a value:
%%%
%%%   not_running   there is no companion, or it went away before it answered. At once, never after a wait
%%%   timeout       no answer within the time; whether the request was carried out is not known
%%%
%%% A request that is beyond a limit of the companion, as a group whose name is nested a million deep, is an error of its
%%% caller: system_limit, as of OTP's own functions.
%%%
%%% A call is one message there and one back, as remora_line says; the message is that of a gen_server:call. What this VM
%%% holds is written by remora_store.
%%% @private
-module(remora_door).

-export([call/1, call/2, call_node/3, ask/2, receive_answer/2, answered/2, tell/1, try_tell/1, tell_node/2]).
-export([call_once/1, try_call/2, try_ask/2, receive_any/3, again/2, within/1, deferred/0]).
-export([hello/0, entries/1, parts/2, check_claims/2, global_outsiders/0, vm_joins/2, expel/1]).
-export([put_name/5, start_native/2, stop_native/1, native_synced/1]).
-export([native_position/1, native_position/2]).
-export([drain/1, undrain/0, log/3]).
-export([configure_discovery/1, report_discovery/2, discovery/1, discover_once/1]).
-export([app/1, start_service/2, stop_service/1, membership/1, set_metadata/1, user_event/2, merge/1, tell_hearsay/2]).
-export([election/1, transfer/1, add_voter/1, remove_voter/1, check_token/1, campaign/2, resign_name/2, holds/2]).
-export([condition/2, abandon/2, singleton_problem/2, gateway/1, shards/6, entity_troubles/2]).
-export([entity_starts/3, scope_progress/2, has_caught_up/1, ask_for_lease/1]).

-type request() :: term().
-type failure() :: {error, not_running | timeout}.
-opaque asked() :: {asked, reference()}.
%% The request has had no effect, so it can be repeated. `full': the connection has no room now.
-type unsent() :: not_sent | full.
-export_type([request/0, failure/0, asked/0, unsent/0]).

-define(FULL_PAUSE_MS, 5).
-define(SHARED_MS, 60_000).     % a request that may take longer goes by itself: its end ends with its caller
-define(SHARED_BYTES, 16_384).  % and so does a larger one

%% ---- calls ---------------------------------------------------------------------------------------------------

-spec call(request()) -> {ok, Answer :: term()} | failure().
call(Request) -> call(Request, remora_state:call_timeout()).

-spec call(request(), timeout()) -> {ok, Answer :: term()} | failure().
call(Request, Timeout) -> call(Request, Timeout, not_running).

%% @doc For a request that must not be repeated: `not_running' means that it was never sent.
-spec call_once(request()) -> {ok, Answer :: term()} | failure().
call_once(Request) -> call(Request, remora_state:call_timeout(), timeout).

call(Request, Timeout, IfLost) ->
    case try_call(Request, Timeout) of
        not_sent -> {error, not_running};
        {error, not_running} -> {error, IfLost};
        full ->
            Deadline = remora_time:deadline(Timeout),
            again(Deadline, fun() -> call(Request, remora_time:left(Deadline), IfLost) end);
        Result -> Result
    end.

%% @doc An operation of remora_shim that is given this makes a call/2.
-spec within(timeout()) -> fun((request()) -> {ok, Answer :: term()} | failure()).
within(Timeout) -> fun(Request) -> call(Request, Timeout) end.

%% @doc An operation of remora_shim that is given this returns its request, to be queued or batched.
-spec deferred() -> fun((request()) -> request()).
deferred() -> fun(Request) -> Request end.

%% @doc As call/2, but `not_running' means that the companion may have got the request.
-spec try_call(request(), timeout()) -> {ok, Answer :: term()} | failure() | unsent().
try_call(Request, Timeout) -> remora_trace:keep_token(fun() -> call_companion(Request, Timeout) end).

call_companion(Request, Timeout) ->
    case remora_state:line() of
        undefined -> not_sent;
        %% The companion answers this ahead of other requests, unless it shares their message.
        {Node, Line} when element(1, element(2, Request)) =:= holds ->
            call_line(Node, Line, Request, Timeout, fun remora_line:send_anyway/3);
        {Node, Line} when Timeout =< ?SHARED_MS ->
            case remora_line:alone() of
                no -> call_shared(Node, Line, Request, Timeout);
                Turn ->
                    try call_line(Node, Line, Request, Timeout)
                    after remora_line:not_alone(Turn)
                    end
            end;
        {Node, Line} -> call_line(Node, Line, Request, Timeout)
    end.

%% A message has one trace token.
call_shared(Node, Line, Request, Timeout) ->
    case erlang:external_size(Request) =< ?SHARED_BYTES andalso seq_trace:get_token() =:= [] of
        true ->
            Ref = monitor(process, Line, [{alias, reply_demonitor}]),
            ok = remora_line:ask(Line, Ref, remora_time:deadline(Timeout), Request),
            await(Ref, Timeout);
        false -> call_line(Node, Line, Request, Timeout)
    end.

call_line(Node, Line, Request, Timeout) -> call_line(Node, Line, Request, Timeout, fun remora_line:send/3).

%% The monitor's reference is also the address of the answer, which takes the monitor away. It must
%% reach await/2 as an argument, or the `receive' reads the caller's whole mailbox.
call_line(Node, Line, Request, Timeout, Send) ->
    Ref = monitor(process, Line, [{alias, reply_demonitor}]),
    case Send(Node, from(Ref), Request) of
        ok -> await(Ref, Timeout);
        Refusal -> unsent(Refusal, Ref)
    end.

-spec unsent(noconnect | nosuspend, Monitor :: reference()) -> unsent().
unsent(Refusal, Ref) ->
    true = demonitor(Ref, [flush]),
    case Refusal of
        noconnect -> not_sent;
        nosuspend -> full
    end.

await(Ref, Timeout) ->
    receive
        {[alias | Ref], Answer} -> outcome(Answer);
        {'DOWN', Ref, process, _, _} -> {error, not_running}
    after Timeout -> too_late(Ref)
    end.

outcome({error, system_limit}) -> error(system_limit);
outcome({error, not_sent}) -> not_sent;
outcome(Answer) -> {ok, Answer}.

%% The tag of a caller whose answer goes to an alias is an improper list (gen.erl).
-dialyzer({no_improper_lists, from/1}).
from(Ref) -> {self(), [alias | Ref]}.

%% @doc Tries again after a pause, when the connection was full.
-spec again(remora_time:deadline(), fun(() -> Result)) -> Result | {error, timeout}.
again(Deadline, Do) ->
    case remora_time:left(Deadline) of
        0 -> {error, timeout};
        Left ->
            ok = remora_trace:keep_token(fun() -> timer:sleep(min(?FULL_PAUSE_MS, Left)) end),
            Do()
    end.

%% Either the answer has come by now, or it never will.
too_late(Ref) ->
    true = demonitor(Ref, [flush]),
    receive
        {[alias | Ref], {error, not_sent}} -> {error, timeout};
        {[alias | Ref], Answer} -> {ok, Answer}
    after 0 -> {error, timeout}
    end.

%% @doc To a node that is known otherwise: before the companion is there for all. In the ordinary way, which tells apart
%% a node without a door.
-spec call_node(node(), request(), timeout()) -> {ok, Answer :: term()} | failure() | {error, noproc}.
call_node(Node, Request, Timeout) ->
    try gen_server:call(remora_line:address(Node), Request, Timeout) of
        Answer -> {ok, Answer}
    catch
        exit:{timeout, {gen_server, call, _}} -> {error, timeout};
        exit:{noproc, {gen_server, call, _}} -> {error, noproc};
        exit:{_, {gen_server, call, _}} -> {error, not_running}
    end.

%% @doc Asks, and does not wait; receive_answer/2 does. An error that is known at once is passed on to it.
-spec ask(request(), remora_time:deadline()) -> asked() | {error, not_running | timeout}.
ask(Request, Deadline) ->
    case ask_line(Request, fun remora_line:send/3) of
        not_sent -> {error, not_running};
        full -> again(Deadline, fun() -> ask(Request, Deadline) end);
        Asked -> Asked
    end.

ask_line(Request, Send) ->
    case remora_state:line() of
        undefined -> not_sent;
        {Node, Line} ->
            Ref = monitor(process, Line, [{alias, reply_demonitor}]),
            asked(Send(Node, from(Ref), Request), Ref)
    end.

%% @doc Asks as one of several requests, whose answers receive_any/3 takes.
-spec try_ask(remora_replies:tag(), request()) -> {asked, Monitor :: reference()} | unsent().
try_ask(Tag, Request) ->
    case remora_state:line() of
        undefined -> not_sent;
        {Node, Line} ->
            Ref = remora_replies:monitor(Tag, Line),
            asked(remora_line:send(Node, remora_replies:from(Tag, Ref), Request), Ref)
    end.

-spec asked(ok | noconnect | nosuspend, Monitor) -> {asked, Monitor} | unsent() when Monitor :: reference().
asked(ok, Ref) -> {asked, Ref};
asked(Refusal, Ref) -> unsent(Refusal, Ref).

%% @doc As ask/2, also over a full connection. After a lost connection, a lease cannot
%% wait until the names have been replayed, so a helper then asks the companion directly.
-spec ask_for_lease(request()) -> asked() | {error, not_running}.
ask_for_lease(Request) ->
    case {ask_line(Request, fun remora_line:send_anyway/3), remora_state:incarnation()} of
        {{asked, _} = Asked, _} -> Asked;
        {not_sent, {Node, _}} ->
            case lists:member(Node, nodes(connected)) of
                true -> ask_through_helper(Node, Request);
                false -> {error, not_running}
            end;
        {not_sent, none} -> {error, not_running}
    end.

ask_through_helper(Node, Request) ->
    Relay = fun() ->
                    From = receive {from, Given} -> Given end,
                    case call_node(Node, Request, infinity) of
                        {ok, Answer} -> gen_server:reply(From, Answer);
                        {error, _} -> ok
                    end
            end,
    {Helper, Ref} = spawn_opt(Relay, [{monitor, [{alias, reply_demonitor}]}]),
    Helper ! {from, from(Ref)},
    {asked, Ref}.

-spec receive_answer(asked() | {error, term()}, remora_time:deadline()) -> {ok, Answer :: term()} | {error, term()}.
receive_answer({error, _} = Error, _Deadline) -> Error;
receive_answer({asked, Ref}, Deadline) -> await(Ref, remora_time:left(Deadline)).

%% @doc Returns the outcome of whichever of these requests ends first. There must be one.
-spec receive_any(remora_replies:tag(), #{Monitor => term()}, remora_time:deadline()) ->
    {Monitor, {ok, Answer :: term()} | failure() | not_sent} when Monitor :: reference().
receive_any(Tag, Requests, Deadline) ->
    case remora_replies:take(Tag, Requests, remora_time:left(Deadline)) of
        {Ref, {reply, Answer}} ->
            {Ref, outcome(Answer)};
        {Ref, {down, _}} ->
            {Ref, {error, not_running}};
        timeout ->
            {Ref, _, _} = maps:next(maps:iterator(Requests)),
            _ = remora_replies:abandon(Tag, Ref),
            {Ref, {error, timeout}}
    end.

%% @doc As receive_answer/2, for a server that has its answers in handle_info. `no': the message is another one.
-spec answered(Message :: term(), asked()) -> {ok, Answer :: term()} | {error, not_running} | no.
answered({[alias | Ref], Answer}, {asked, Ref}) -> {ok, Answer};
answered({'DOWN', Ref, process, _, _}, {asked, Ref}) -> {error, not_running};
answered(_, _) -> no.

%% @doc Asks, and wants no answer.
-spec tell(request()) -> ok.
tell(Request) ->
    _ = try_tell(Request),
    ok.

%% @doc `full': it was not sent, because the connection takes no more just now.
-spec try_tell(request()) -> ok | full | not_running.
try_tell(Request) ->
    case remora_state:companion() of
        undefined -> not_running;
        Node -> try_tell(Node, Request)
    end.

try_tell(Node, Request) ->
    Nobody = erlang:alias(),
    true = erlang:unalias(Nobody),
    case remora_line:send(Node, from(Nobody), Request) of
        ok -> ok;
        nosuspend -> full;
        noconnect -> not_running
    end.

%% @doc It waits while the connection is full, and is dropped if there is none.
-spec tell_node(node(), request()) -> ok.
tell_node(Node, Request) ->
    Nobody = erlang:alias(),
    true = erlang:unalias(Nobody),
    _ = erlang:send(remora_line:address(Node), {'$gen_call', from(Nobody), Request}, [noconnect]),
    ok.

%% ---- requests: cnode/door/contract.cpp has what is answered ------------------------------------------------------

-spec hello() -> request().
hello() -> hello.

-spec gateway(What :: term()) -> request().
gateway(What) -> {gateway, What}.

-spec entries(Operations :: [term()]) -> request().
entries(Operations) -> {entries, Operations}.

%% @doc What is too much for one message: in lists of so many, in their order.
-spec parts([Item], pos_integer()) -> [[Item, ...]].
parts([], _Max) -> [];
parts(Items, Max) ->
    try lists:split(Max, Items) of
        {Part, Rest} -> [Part | parts(Rest, Max)]
    catch error:badarg -> [Items] % fewer
    end.

-spec check_claims(SharesGlobal :: boolean(), Holders :: [node()]) -> request().
check_claims(SharesGlobal, Holders) -> {check_claims, SharesGlobal, Holders}.

-spec global_outsiders() -> request().
global_outsiders() -> global_outsiders.

-spec vm_joins(Waiting :: [node()], IsJoining :: boolean() | joined) -> request().
vm_joins(Waiting, IsJoining) -> {vm_joins, Waiting, IsJoining}.

-spec expel(node()) -> request().
expel(Node) -> {expel, Node}.

%% Of native scopes.
-spec put_name(atom(), term(), pid(), Metadata :: term(), How) -> request()
              when How :: arbitrated | {fenced, Token :: pos_integer()}.
put_name(Scope, Key, Pid, Metadata, How) -> {put_name, Scope, Key, Pid, Metadata, How}.

-spec start_native(atom(), map()) -> request().
start_native(Scope, Options) -> {scopes, {start, Scope, Options}}.

-spec stop_native(atom()) -> request().
stop_native(Scope) -> {scopes, {stop, Scope}}.

-spec native_synced(atom()) -> request().
native_synced(Scope) -> {scopes, {synced, Scope}}.

-spec native_position(atom()) -> request().
native_position(Scope) -> {scopes, {position, Scope}}.

-spec native_position(atom(), Companion :: node()) -> request().
native_position(Scope, Companion) -> {scopes, {position, Scope, Companion}}.

-spec drain(Ms :: non_neg_integer()) -> request().
drain(Ms) -> {drain, Ms}.

-spec undrain() -> request().
undrain() -> undrain.

-spec log(atom(), unicode:chardata(), map()) -> request().
log(Level, Text, Meta) -> {log, Level, Text, Meta}.

%% From the front of this VM's discovery; it gets what is new.
-spec configure_discovery(map()) -> request().
configure_discovery(Options) -> {discovery, {configure, Options}}.

-spec report_discovery(reference(), term()) -> request().
report_discovery(Ref, Report) -> {discovery, {report, Ref, Report}}.

-spec discovery(refresh | pause | resume | shutdown | status | awaited) -> request().
discovery(What) -> {discovery, What}.

-spec discover_once(map()) -> request().
discover_once(Options) -> {discovery, {once, Options}}.

-spec singleton_problem(binary(), Why :: binary()) -> request().
singleton_problem(Name, Why) -> {singleton_problem, Name, Why}.

%% From the process that stands for this VM.
-spec app(here | {here, [challenges | certificates | name_lease | reports_end]}
          | {ours | theirs, non_neg_integer()}
          | {verdict, non_neg_integer(), ok | binary()} | beat | resumed) -> request().
app(What) -> {app, What}.

-spec condition(Vm :: node(), stopped | crashed) -> request().
condition(Vm, Condition) -> {condition, Vm, Condition}.

-spec start_service(remora_service_options:service(), map()) -> request().
start_service(Service, Options) ->
    {Service, {start, maps:map(fun(Key, Path) when Key =:= key_file; Key =:= state_dir; Key =:= kubernetes_token_file;
                                                  Key =:= kubernetes_ca_file -> remora_given:give(Path);
                                  (postgres_lease, {Name, Url}) when is_function(Url, 0) -> {Name, {url, give_url(Url)}};
                                  (postgres_lease, {Name, _Query}) -> {Name, node()};
                                  (_, Value) -> Value
                               end, Options)}}.

%% A sidecar cannot be given the URL, and its password must not cross the network to be refused.
give_url(Url) ->
    case remora_given:give(Url()) of
        {given, _} = Handle -> Handle;
        _ -> not_given
    end.

-spec stop_service(remora_service_options:service()) -> request().
stop_service(Service) -> {Service, stop}.

-spec membership(members | metrics | health) -> request().
membership(What) -> {membership, What}.

-spec set_metadata(#{binary() => binary()}) -> request().
set_metadata(Metadata) -> {membership, {set_metadata, Metadata}}.

-spec user_event(Name :: binary(), Payload :: binary()) -> request().
user_event(Name, Payload) -> {membership, {event, Name, Payload}}.

-spec merge([remora_membership:hearsay()]) -> request().
merge(Entries) -> {membership, {merge, Entries}}.

-spec tell_hearsay(To :: binary(), [remora_membership:hearsay()]) -> request().
tell_hearsay(To, Entries) -> {membership, {tell, To, Entries}}.

-spec election(status | elect | resign | recover | force_recover | why_unheld) -> request().
election(What) -> {election, What}.

-spec transfer(binary()) -> request().
transfer(To) -> {election, {transfer, To}}.

-spec add_voter(binary()) -> request().
add_voter(Node) -> {election, {add, Node}}.

-spec remove_voter(binary()) -> request().
remove_voter(Node) -> {election, {remove, Node}}.

-spec check_token(non_neg_integer()) -> request().
check_token(Token) -> {election, {check_token, Token}}.

-spec campaign(Name :: binary(), pid()) -> request().
campaign(Name, Pid) -> {election, {campaign, Name, Pid}}.

-spec resign_name(Name :: binary(), pid()) -> request().
resign_name(Name, Pid) -> {election, {resign, Name, Pid}}.

-spec abandon(Name :: binary(), pid()) -> request().
abandon(Name, Pid) -> {election, {abandon, Name, Pid}}.

-spec holds(Name :: binary(), pid()) -> request().
holds(Name, Pid) -> {election, {holds, Name, Pid}}.

-spec shards(Kind :: binary(), Count :: pos_integer(), Hosts :: boolean(), Seen :: non_neg_integer(),
             Stopping :: [non_neg_integer()], Entities :: non_neg_integer()) -> request().
shards(Kind, Count, Hosts, Seen, Stopping, Entities) -> {shards, Kind, Count, Hosts, Seen, Stopping, Entities}.

-spec entity_troubles(Kind :: binary(), map()) -> request().
entity_troubles(Kind, Troubles) -> {entity_troubles, Kind, Troubles}.

-spec entity_starts(Kind :: binary(), Starts :: non_neg_integer(), FailedKeys :: [non_neg_integer()]) ->
    request().
entity_starts(Kind, Starts, Hashes) -> {entity_starts, Kind, Starts, Hashes}.

-spec scope_progress(StreamVersion :: non_neg_integer(), Connected :: [node()] | any) -> request().
scope_progress(Version, Connected) -> {scope_progress, Version, Connected}.

-spec has_caught_up(SingletonRunsOn :: node()) -> request().
has_caught_up(Node) -> {has_caught_up, Node}.
