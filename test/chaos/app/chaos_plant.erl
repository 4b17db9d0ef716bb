%% Errors that the self-test plants in a running cluster. The checkers must report each of them.
-module(chaos_plant).

-export([dead_entry/0, lost_entry/0, unwanted_entry/0, stale_metadata/0, double_member/0]).
-export([crashed_call/0, late_call/0, second_grant/0, falling_fence/0, second_singleton/1]).

%% The entry goes straight into this VM's mirror, so no event announces it and no other VM has it.
dead_entry() ->
    Table = remora_scope_tables:for_write(remora_scope_names, arbitrated),
    ets:insert(Table, {<<"dead">>, spawn(fun() -> ok end), 0, 1, 1_000}).

lost_entry() -> register_then_hide(unregister, arbitrated, <<"lost">>).

stale_metadata() -> register_then_hide(update, arbitrated, <<"stale">>).

double_member() -> register_then_hide(register, pg, <<"double">>).

unwanted_entry() -> in_worker(fun() -> chaos_tables:unrecorded_call(register, arbitrated, <<"unwanted">>, 0) end).

%% The history lacks the second call, so its effect looks like an error of remora.
register_then_hide(Operation, Table, Key) ->
    in_worker(fun() ->
                  chaos_tables:call(register, Table, Key),
                  chaos_tables:unrecorded_call(Operation, Table, Key, 0)
              end).

in_worker(Fun) -> chaos_worker:run(chaos_workload:named_worker(?MODULE), Fun).

crashed_call() -> chaos_tables:record(call, singleton, none, 0, fun() -> error(planted) end).

late_call() ->
    chaos_log:history(call, #{began => chaos_log:timestamp() - 3_600, operation => call, table => singleton, key => none,
                              metadata => 0, result => {error, timeout}}).

second_grant() ->
    ok = chaos_tables:call(register, global, <<"twice">>),
    global:re_register_name(<<"twice">>, spawn(fun() -> ok end)).

falling_fence() ->
    Holds = fun(Token) -> chaos_tables:record(holds, fenced, <<"falling">>, 0, fun() -> {ok, Token} end) end,
    in_worker(fun() -> Holds(2) end),
    timer:sleep(1),
    Holds(1).

%% It replaces an earlier one on this VM.
second_singleton(Token) ->
    [gen_server:stop(Pid) || Pid <- [whereis(chaos_singleton)], is_pid(Pid)],
    gen_server:start({local, chaos_singleton}, chaos_singleton, #{token => Token, handed_over => none}, []).
