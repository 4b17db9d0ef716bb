%% One interface to the six tables in which a process can have an entry:
%%
%%   arbitrated, eventual, fenced   names in the native scope of that name, registered in that mode
%%   scope_group                    groups in the native scope `arbitrated'
%%   global, pg                     OTP's names and groups, through remora_registry and remora_groups
-module(chaos_tables).

-export([all/0, scopes/0, start_scopes/0, until_ok/1]).
-export([call/3, unrecorded_call/4, record/5, has_entry/2, is_free/2]).

all() -> scopes() ++ [scope_group, global, pg].

scopes() -> [arbitrated, eventual, fenced].

start_scopes() ->
    [until_ok(fun() -> remora_scope:start(Scope, scope_options(Scope)) end) || Scope <- scopes()].

scope_options(eventual) -> #{conflict => keep_last};
scope_options(_) -> #{}.

%% A fault can hit a VM while it boots.
until_ok(Fun) ->
    case Fun() of
        {error, _} -> timer:sleep(100), until_ok(Fun);
        Result -> Result
    end.

%% Calls remora for the calling process, and records the call in the history.
call(Operation, Table, Key) ->
    announce(Operation, Table, Key),
    Metadata = new_metadata(Table),
    record(Operation, Table, Key, Metadata, fun() -> unrecorded_call(Operation, Table, Key, Metadata) end).

%% This call removes the name whoever has it, and the caller may be killed before it can record the result.
announce(unregister, global, Key) -> chaos_log:history(unregistering, #{table => global, key => Key});
announce(_Operation, _Table, _Key) -> ok.

%% Unique metadata tells the checker which write an entry comes from.
new_metadata(Table) when Table =:= global; Table =:= pg -> 0;
new_metadata(_Table) -> erlang:unique_integer([positive, monotonic]).

record(Operation, Table, Key, Metadata, Fun) ->
    Began = chaos_log:timestamp(),
    Result = try Fun() catch Class:Reason -> {crashed, chaos_log:text({Class, Reason})} end,
    chaos_log:history(call, #{began => Began, operation => Operation, table => Table, key => Key, metadata => Metadata,
                              result => Result}),
    Result.

unrecorded_call(register, global, Key, _) -> remora_registry:register(Key, self());
unrecorded_call(register, pg, Key, _) -> remora_groups:join(Key, self());
unrecorded_call(register, scope_group, Key, Metadata) -> remora_scope:join(arbitrated, Key, self(), Metadata);
unrecorded_call(register, Scope, Key, Metadata) -> remora_scope:register(Scope, Key, self(), Metadata, #{mode => Scope});
unrecorded_call(unregister, global, Key, _) -> remora_registry:unregister(Key);
unrecorded_call(unregister, pg, Key, _) -> remora_groups:leave(Key, self());
unrecorded_call(unregister, scope_group, Key, _) -> remora_scope:leave(arbitrated, Key, self());
unrecorded_call(unregister, Scope, Key, _) -> remora_scope:unregister(Scope, Key);
unrecorded_call(update, Scope, Key, Metadata) -> remora_scope:update_metadata(Scope, Key, Metadata);
unrecorded_call(holds, fenced, Key, _) -> remora_scope:holds(fenced, Key).

is_free(global, Key) -> element(1, remora_registry:whereis(Key)) =/= ok;
is_free(Scope, Key) -> remora_scope:whereis(Scope, Key) =:= undefined.

%% Tells whether this VM shows the entry of the calling process.
has_entry(global, Key) ->
    remora_registry:whereis(Key) =:= {ok, self()};
has_entry(pg, Key) ->
    case remora_groups:members(Key) of
        {ok, Pids} -> lists:member(self(), Pids);
        {error, _} -> false
    end;
has_entry(scope_group, Key) ->
    case remora_scope:members(arbitrated, Key) of
        {ok, Members} -> lists:keymember(self(), 1, Members);
        {error, _} -> false
    end;
has_entry(Scope, Key) ->
    remora_scope:whereis(Scope, Key) =:= self().
