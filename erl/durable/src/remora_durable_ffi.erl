%%% @doc What remora_durable needs from the VM, and Gleam's libraries lack.
%%% @private
-module(remora_durable_ffi).

-export([now/0, monotonic/0, new_id/0, vm_id/0, rescue/1, isolate/2, call/2, to_term/1, range/3]).
-export([register_store/2, find_store/1, check_url/1, tune_for_batches/0]).

-define(TEXT_MAX, 500).
-define(BATCH_WORDS, 28_000).

-spec now() -> integer().
now() -> os:system_time(millisecond).

-spec monotonic() -> integer().
monotonic() -> erlang:monotonic_time(millisecond).

%% The time comes first, so that new ids are neighbours in the store's index.
-spec new_id() -> binary().
new_id() -> <<(os:system_time(millisecond)):48, (crypto:strong_rand_bytes(12))/binary>>.

%% Standalone VMs share their node name, and containers their process ids.
-spec vm_id() -> binary().
vm_id() ->
    Started = erlang:system_info(start_time) + erlang:time_offset(),
    iolist_to_binary([atom_to_binary(node()), " ", os:getpid(), " ", integer_to_binary(Started)]).

-spec rescue(fun(() -> Value)) -> {ok, Value} | {error, binary()}.
rescue(Run) ->
    try {ok, Run()}
    catch _:Reason:Stack -> {error, describe(Reason, Stack)}
    end.

%% Every message has the alias, so the compiler lets both `receive's skip the older ones.
-spec isolate(non_neg_integer(), fun(() -> Value)) -> {ok, Value} | {error, binary()}.
isolate(Ms, Run) ->
    Alias = alias([reply]),
    {Pid, Monitor} = spawn_opt(fun() -> Alias ! {Alias, rescue(Run)} end, [{monitor, [{tag, Alias}]}]),
    Result = receive
                 {Alias, Returned} -> Returned;
                 {Alias, Monitor, process, _, Reason} -> {error, describe(Reason, [])}
             after Ms ->
                 exit(Pid, kill),
                 {error, format("no answer came within ~b ms", [Ms])}
             end,
    _ = unalias(Alias),
    true = demonitor(Monitor),
    flush(Alias, Result).

-spec flush(reference(), Result) -> Result.
flush(Alias, Result) ->
    receive
        {Alias, Late} -> flush(Alias, Late);
        {Alias, _, process, _, _} -> flush(Alias, Result)
    after 0 -> Result
    end.

%% Send gives the process a function that answers. A Gleam call would read the caller's whole mailbox.
-spec call(pid(), Send :: fun((fun((Answer) -> nil)) -> nil)) -> Answer.
call(Pid, Send) ->
    Alias = monitor(process, Pid, [{alias, reply_demonitor}]),
    Send(fun(Answer) -> Alias ! {Alias, Answer}, nil end),
    receive
        {Alias, Answer} -> Answer;
        {'DOWN', Alias, process, _, Reason} -> error({callee_exited, Reason})
    end.

-spec tune_for_batches() -> nil.
tune_for_batches() ->
    _ = process_flag(priority, high),
    _ = process_flag(min_heap_size, ?BATCH_WORDS),
    nil.

%% Values and arguments are left out, because they may be large or secret.
describe(#{gleam_error := _, message := Message, module := Module, line := Line} = Panic, _Stack) ->
    format("~ts (~ts:~b)", [Message, maps:get(file, Panic, Module), Line]);
describe(Reason, Stack) ->
    remora_failure:outline({error, Reason, Stack}).

format(Format, Arguments) ->
    unicode:characters_to_binary(io_lib:format(Format, Arguments, [{chars_limit, ?TEXT_MAX}])).

%% The option `safe' would refuse the constructors of another release, or of a module that is not
%% loaded yet. These bytes come only from the cluster and its own store.
-spec to_term(binary()) -> {ok, term()} | {error, nil}.
to_term(Bytes) ->
    try binary_to_term(Bytes, [used]) of
        {Term, Used} when Used =:= byte_size(Bytes) -> {ok, Term};
        _ -> {error, nil}
    catch error:badarg -> {error, nil}
    end.

-spec range(gb_sets:set(Element), Element, non_neg_integer()) -> [Element].
range(Set, First, Limit) -> take(gb_sets:next(gb_sets:iterator_from(First, Set)), Limit).

take({Element, Rest}, Limit) when Limit > 0 -> [Element | take(gb_sets:next(Rest), Limit - 1)];
take(_, _) -> [].

-spec check_url(remora_postgres:url()) -> {ok, nil} | {error, binary()}.
check_url(Url) ->
    case remora_postgres:check(Url) of
        ok -> {ok, nil};
        {error, _} = Error -> Error
    end.

-spec register_store(binary(), term()) -> nil.
register_store(Kind, Store) ->
    persistent_term:put({?MODULE, Kind}, {ok, Store}),
    nil.

-spec find_store(binary()) -> {ok, term()} | {error, nil}.
find_store(Kind) -> persistent_term:get({?MODULE, Kind}, {error, nil}).
