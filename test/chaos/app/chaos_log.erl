%% Appends JSON records to the files that all VMs share: the history of calls and events, the singleton's ledger, the bank's, and the traffic of deploys.
%% Each record is one write in append mode, so the order in a file is the order in which things happened.
-module(chaos_log).

-export([history/2, ledger/2, bank/2, traffic/2, timestamp/0, json/1, text/1]).

history(Type, Fields) -> append("history", Type, Fields).

ledger(Type, Fields) -> append("ledger", Type, Fields).

bank(Type, Fields) -> append("bank", Type, Fields).

traffic(Type, Fields) -> append("traffic", Type, Fields).

append(File, Type, Fields) ->
    Record = maps:merge(#{type => Type, time => timestamp(), pid => self()}, Fields),
    Path = filename:join(chaos_app:setting(log_dir), File),
    ok = file:write_file(Path, iolist_to_binary([json(Record), $\n]), [append, raw]).

%% The VMs and the harness share the clock of the operating system, so their times can be compared.
timestamp() -> os:system_time(microsecond) / 1_000_000.

text(Term) -> unicode:characters_to_binary(io_lib:format("~0p", [Term])).

%% OTP 25 has no JSON module. Tuples become arrays, and terms that JSON lacks become strings.
json(Term) when is_integer(Term) -> integer_to_binary(Term);
json(Term) when is_float(Term) -> float_to_binary(Term, [{decimals, 6}]);
json(Term) when is_boolean(Term) -> atom_to_binary(Term);
json(Term) when is_atom(Term) -> json(atom_to_binary(Term));
json(Term) when is_pid(Term) -> json(pid_text(Term));
json(Term) when is_binary(Term) -> [$", [printable(Byte) || <<Byte>> <= Term], $"];
json(Term) when is_tuple(Term) -> json(tuple_to_list(Term));
json(Term) when length(Term) >= 0 -> [$[, lists:join($,, [json(Element) || Element <- Term]), $]];
json(Term) when is_map(Term) -> [${, lists:join($,, [[json(K), $:, json(V)] || {K, V} <- maps:to_list(Term)]), $}];
json(Term) -> json(text(Term)).

printable(Byte) when Byte < 32; Byte > 126; Byte =:= $"; Byte =:= $\\ -> $';
printable(Byte) -> Byte.

%% Unlike pid_to_list/1, `n2/creation/id.serial' is the same on every node and differs after a restart of the VM.
pid_text(Pid) ->
    External = term_to_binary(Pid),
    <<Id:32, Serial:32, Creation:32>> = binary:part(External, byte_size(External), -12),
    [_, Host] = string:split(atom_to_list(node(Pid)), ".", trailing),
    iolist_to_binary(io_lib:format("n~s/~b/~b.~b", [Host, Creation rem 100_000, Id, Serial])).
