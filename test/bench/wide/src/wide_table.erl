%% The rows. An entry is `{Name, Ours, Peer, Theirs, Inputs}', and gives one row for each input.
%%
%% Ours and Theirs prepare the work, in each caller on the first VM of their cluster. Theirs runs
%% on the plain VMs, unless the peer's name ends in `*'. The input fills the braces of the name.
%%
%% The rows run in this order and their fixtures stay, so the entries that fill a table come last.
-module(wide_table).
-export([rows/0, matches/2]).
-export_type([row/0, input/0, work/0, prepare/0]).

%% `names' counts global names, and `keys' those of a scope. With `new_vm', each operation gets a
%% VM of its own. Without `callers', there is one.
-type input() :: #{payload => wide_payloads:name(), members => pos_integer(),
                   names => pos_integer(), keys => pos_integer(), callers => pos_integer(),
                   new_vm => true, atom() => term()}.
%% The operation is repeated. Then one caller runs `drain', which waits for what is in flight.
%% `longer' multiplies the length of a round.
-type work() :: fun(() -> term())
              | #{op := fun(() -> term()), drain => fun(() -> term()), longer => pos_integer()}.
-type prepare() :: fun((input()) -> work()).
-type row() :: #{name := string(), ours := prepare(), peer := string(), theirs := prepare(),
                 input := input()}.

-define(SMALL, "1 record").
-define(LARGE, "10,000 records").
-define(DICT, "dict of 10,000").

-spec rows() -> [row()].
rows() ->
    Entries = starts() ++ codecs() ++ messages() ++ rpc() ++ monitors() ++ entities() ++ names()
        ++ groups() ++ scopes() ++ native() ++ operator(10) ++ commands() ++ full_tables()
        ++ cluster(),
    [#{name => name(Name, Input), ours => Ours, peer => Peer, theirs => Theirs, input => Input}
     || {Name, Ours, Peer, Theirs, Inputs} <- Entries, Input <- Inputs].

-spec matches(row(), Pattern :: string()) -> boolean().
matches(#{name := Name}, Pattern) -> re:run(Name, Pattern) =/= nomatch.

starts() ->
    [{"start: remora.start", fun wide_gleam:start/1,
      "pg:start", fun wide_peers:start/1, [#{new_vm => true}]},
     {"start: remora.start and a first name", fun wide_gleam:start_and_register/1,
      "global", fun wide_peers:start_and_register/1, [#{new_vm => true}]}].

codecs() ->
    Payloads = payloads([?SMALL, ?LARGE, ?DICT, "100,000 ints", "tree of 8,191"]) ++ drawn(),
    [{"gleam codec.encode, {payload}", fun wide_gleam:encode/1,
      "term_to_binary*", fun wide_peers:encode/1, Payloads},
     {"gleam codec.decode, {payload}", fun wide_gleam:decode/1,
      "binary_to_term*", fun wide_peers:decode/1, Payloads}].

messages() ->
    Payloads = payloads(["10 B", "10 kB", "1 MB", "10 kB text", ?SMALL, ?LARGE, ?DICT]),
    [{"gleam send by name, {payload}", fun wide_gleam:send/1,
      "process.send", fun wide_peers:send/1, Payloads ++ two_drawn()},
     {"gleam call by name, {payload}", fun wide_gleam:call/1,
      "process.call", fun wide_peers:call/1, Payloads ++ crowded([?SMALL]) ++ drawn()},
     {"gleam call by name, same VM, {payload}", fun wide_gleam:call/1,
      "process.call", fun wide_peers:call/1, with(#{vm => 1}, payloads([?SMALL, ?LARGE]))},
     {"erlang call by name, {payload}", fun wide_erlang:call/1,
      "gen_server", fun wide_peers:server_call/1, payloads(["10 B", ?LARGE]) ++ crowded(["10 B"])}].

rpc() ->
    [{"gleam rpc call, {payload}", fun wide_gleam:rpc/1, "erpc", fun wide_peers:rpc/1,
      payloads(["10 B", "10 kB", "1 MB", ?LARGE, ?DICT]) ++ crowded(["10 B", "10 kB"])},
     {"gleam rpc run, {payload}", fun wide_gleam:checked_rpc/1, "erpc", fun wide_peers:rpc/1,
      payloads([?SMALL, ?LARGE]) ++ crowded([?SMALL])},
     {"erlang rpc call, result {payload}", fun wide_erlang:rpc_result/1,
      "erpc", fun wide_peers:rpc_result/1, payloads(["10 B", "1 MB", ?LARGE])},
     {"erlang rpc call, same VM", fun wide_erlang:rpc_result/1,
      "erpc", fun wide_peers:rpc_result/1, [#{payload => "10 B", vm => 1}]},
     {"gleam rpc cast, {payload}", fun wide_gleam:cast/1,
      "erpc", fun wide_peers:cast/1, payloads(["10 B", "10 kB", ?LARGE])},
     {"gleam rpc multicall to 3, {payload}", fun wide_gleam:multicall/1,
      "erpc", fun wide_peers:multicall/1, payloads(["10 B", ?LARGE])}].

monitors() ->
    [{"gleam monitor and demonitor a process", fun wide_gleam:monitor_process/1,
      "erlang:monitor", fun wide_peers:monitor_process/1, [#{}]},
     {"gleam monitor and demonitor a node", fun wide_gleam:monitor_node/1,
      "monitor_node", fun wide_peers:monitor_node/1, [#{}]}].

entities() ->
    Calls = payloads([?SMALL, ?LARGE]) ++ crowded([?SMALL]),
    [{"gleam entity call, {payload}", fun wide_gleam:entity_call/1,
      "process.call", fun wide_peers:call/1, Calls ++ payloads(["1 MB"]) ++ two_drawn()},
     {"gleam entity call, kind built each time", fun wide_gleam:entity_call_with_new_kind/1,
      "process.call", fun wide_peers:call/1, payloads([?SMALL])},
     {"gleam entity send, {payload}", fun wide_gleam:entity_send/1,
      "process.send", fun wide_peers:paced_send/1, payloads([?SMALL])},
     {"gleam singleton call, {payload}", fun wide_gleam:singleton_call/1,
      "process.call", fun wide_peers:call/1, Calls},
     {"erlang entity call, {payload}", fun wide_erlang:entity_call/1,
      "gen_server", fun wide_peers:server_call/1, Calls},
     {"erlang singleton call, {payload}", fun wide_erlang:singleton_call/1,
      "gen_server", fun wide_peers:server_call/1, payloads([?SMALL])}].

names() ->
    whereis_among([#{names => 10, outcome => found}, #{names => 10, outcome => missing}]) ++
    [{"gleam register and unregister", fun wide_gleam:register_subject/1,
      "global", fun wide_peers:register_name/1, one_and_many()},
     {"erlang register and unregister", fun wide_erlang:register_name/1,
      "global", fun wide_peers:register_name/1, [#{}]}].

whereis_among(Inputs) ->
    [{"gleam whereis, {outcome} among {names}", fun wide_gleam:find_name/1,
      "global*", fun wide_peers:find_name/1, Inputs},
     {"erlang whereis, {outcome} among {names}", fun wide_erlang:find_name/1,
      "global*", fun wide_peers:find_name/1, Inputs}].

groups() ->
    [{"gleam join and leave, pid", fun wide_gleam:join/1,
      "pg", fun wide_peers:join/1, one_and_many()},
     {"gleam join and leave, subject", fun wide_gleam:join_subject/1,
      "pg", fun wide_peers:join/1, one_and_many()},
     {"erlang join and leave", fun wide_erlang:join/1, "pg", fun wide_peers:join/1, [#{}]},
     {"gleam join, call by name, leave", fun wide_gleam:join_and_call/1,
      "pg", fun wide_peers:join_and_call/1, payloads(["10 B"])},
     {"gleam members of {members}", fun wide_gleam:members/1,
      "pg", fun wide_peers:members/1, members([3, 3_000])},
     {"erlang members of {members}", fun wide_erlang:members/1,
      "pg", fun wide_peers:members/1, members([3, 3_000])},
     {"gleam closest of {members}", fun wide_gleam:closest/1,
      "pg, local first", fun wide_peers:closest/1, members([3, 3_000])},
     {"gleam broadcast to {members}, {payload}", fun wide_gleam:broadcast/1,
      "pg and send", fun wide_peers:broadcast/1,
      with(#{members => 3}, payloads([?SMALL, ?LARGE]))
      ++ with(#{members => 30}, payloads([?SMALL, "1 MB", ?LARGE]) ++ two_drawn())
      ++ with(#{members => 3_000}, payloads([?SMALL, "10 kB"]))},
     {"gleam broadcast to {members}, {payload}, no wait", fun wide_gleam:broadcast_at_once/1,
      "pg and send", fun wide_peers:broadcast/1, with(#{payload => ?SMALL}, members([30, 3_000]))},
     {"erlang broadcast to {members}, {payload}", fun wide_erlang:broadcast/1,
      "pg and send", fun wide_peers:bare_broadcast/1,
      with(#{payload => ?SMALL}, members([3, 30, 3_000]))}].

scopes() ->
    Groups = with(#{payload => ?SMALL}, members([3, 3_000])),
    lookup_among(10) ++
    [{"gleam scope register and unregister", fun wide_gleam_scope:register_eventually/1,
      "syn", fun wide_syn:register_name/1, one_and_many()},
     {"gleam scope register_subject and unregister", fun wide_gleam_scope:register_subject/1,
      "syn", fun wide_syn:register_name/1, one_and_many()},
     {"erlang scope register and unregister", fun wide_erlang:scope_register/1,
      "syn", fun wide_syn:register_name/1, [#{}]},
     {"gleam scope join_subject and leave", fun wide_gleam_scope:join_subject/1,
      "syn", fun wide_syn:join/1, [#{}]},
     {"gleam scope join, call by name, leave", fun wide_gleam_scope:join_and_call/1,
      "syn", fun wide_syn:join_and_call/1, payloads(["10 B"])},
     {"gleam scope join, entity send, leave", fun wide_gleam_scope:join_and_send/1,
      "syn", fun wide_syn:join_and_send/1, payloads([?SMALL])},
     {"gleam scope members of {members}", fun wide_gleam_scope:members/1,
      "syn", fun wide_syn:members/1, Groups},
     {"gleam scope publish to {members}", fun wide_gleam_scope:publish/1,
      "syn", fun wide_syn:publish/1, Groups},
     {"gleam scope multi_call to {members}", fun wide_gleam_scope:multi_call/1,
      "syn", fun wide_syn:multi_call/1, Groups},
     {"gleam scope count_members of {members}", fun wide_gleam_scope:count_members/1,
      "syn", fun wide_syn:count_members/1, members([3_000])},
     {"gleam scope watch of {members}, and its end", fun wide_gleam_scope:watch/1,
      "pg:monitor", fun wide_peers:watch/1, members([3_000])},
     {"gleam scope join and leave, {watchers} watchers", fun wide_gleam_scope:watched_join/1,
      "pg:monitor", fun wide_peers:watched_join/1, [#{watchers => 30}]}].

lookup_among(Keys) ->
    [{"gleam scope lookup among {keys}", fun wide_gleam_scope:lookup/1,
      "syn", fun wide_syn:lookup/1, [#{keys => Keys}]},
     {"erlang scope lookup among {keys}", fun wide_erlang:scope_lookup/1,
      "syn", fun wide_syn:lookup/1, [#{keys => Keys}]}].

native() ->
    Calls = payloads(["10 B", "10 kB", "1 MB", ?LARGE, ?DICT]) ++ crowded(["10 B", "10 kB"]),
    Messages = payloads(["10 B", "10 kB", "1 MB"]) ++ crowded(["10 B"]),
    Ei = wide_native:server_call(plain_ei),
    [{"native service, {payload}", fun wide_native:call/1, "plain ei*", Ei, Calls},
     {"native blocking pool, {payload}", fun wide_native:blocking_call/1,
      "port*", wide_native:server_call(port), payloads(["10 B"]) ++ crowded(["10 B"])},
     {"native gen_server, {payload}", wide_native:server_call(service), "plain ei*", Ei, Messages},
     {"native C API, {payload}", wide_native:server_call(c_api), "plain ei*", Ei, Messages},
     {"native relinked, {payload}", wide_native:server_call(relinked), "plain ei*", Ei, Messages}].

operator(Names) ->
    Input = #{names => Names},
    [{"cli registered, {names} names", fun wide_operator:registered/1,
      "erl_call*", wide_operator:erl_call("global registered_names"), [Input]},
     {"cli status, {names} names", fun wide_operator:status/1,
      "erl_call*", wide_operator:erl_call("erlang nodes"), [Input]},
     {"http {path}, {names} names", fun wide_operator:http/1,
      "/healthz*", fun wide_operator:healthz/1,
      [Input#{path => Path} || Path <- ["/readyz", "/metrics", "/list?of=names&find=777"]]}].

commands() ->
    [{"cli ping", fun wide_operator:ping/1,
      "erl_call*", wide_operator:erl_call("erlang node"), [#{}]},
     {"cli call", fun wide_operator:call/1,
      "erl_call*", wide_operator:erl_call("erlang node"), [#{}]},
     {"cli groups, members of {members}", fun wide_operator:groups/1,
      "erl_call*", wide_operator:erl_call("wide_operator group_members [3000]"), members([3_000])}].

%% `global' does not reach 100,000 names within minutes.
full_tables() ->
    lookup_among(100_000) ++
    [{"gleam scope names, 100 of {keys}", fun wide_gleam_scope:names/1,
      "syn", fun wide_syn:names/1, [#{keys => 100_000}]},
     {"cli scope, {keys} names", fun wide_operator:scope/1,
      "erl_call*", wide_operator:erl_call("wide_operator scope_names"), [#{keys => 100_000}]}] ++
    whereis_among([#{names => 10_000, outcome => found}]) ++
    [{"gleam names, {names}", fun wide_gleam:names/1,
      "global*", fun wide_peers:names/1, [#{names => 10_000}]},
     {"gleam register and unregister, {names} names", fun wide_gleam:register_among/1,
      "global*", fun wide_peers:register_name/1, [#{names => 10_000}]}] ++
    operator(10_000).

%% Membership adds idle load once it runs, so its row is the last.
cluster() ->
    [{"gleam cluster.nodes", fun wide_gleam:cluster_nodes/1,
      "erlang:nodes", fun wide_peers:cluster_nodes/1, [#{}]},
     {"gleam election.current_leader", fun wide_gleam:leader/1,
      "global*", fun wide_peers:find_name/1, [#{names => 10, outcome => found}]},
     {"gleam membership.alive", fun wide_gleam:alive/1,
      "erlang:nodes", fun wide_peers:cluster_nodes/1, [#{}]}].

%% ---- Inputs -------------------------------------------------------------------------------------

payloads(Names) -> [#{payload => Name} || Name <- Names].
drawn() -> payloads(wide_payloads:drawn()).
two_drawn() -> lists:sublist(drawn(), 2).
crowded(Payloads) -> with(#{callers => 64}, payloads(Payloads)).
one_and_many() -> [#{}, #{callers => 64}].
members(Counts) -> [#{members => Count} || Count <- Counts].
with(More, Inputs) -> [maps:merge(Input, More) || Input <- Inputs].

name(Template, #{callers := _} = Input) -> fill(Template ++ ", {callers} callers", Input);
name(Template, Input) -> fill(Template, Input).

fill("{" ++ Template, Input) ->
    [Key, Rest] = string:split(Template, "}"),
    text(map_get(list_to_atom(Key), Input)) ++ fill(Rest, Input);
fill([Letter | Rest], Input) ->
    [Letter | fill(Rest, Input)];
fill([], _) ->
    [].

text(Number) when is_integer(Number), Number >= 1_000 ->
    lists:flatten(io_lib:format("~b,~3..0b", [Number div 1_000, Number rem 1_000]));
text(Other) ->
    lists:concat([Other]).
