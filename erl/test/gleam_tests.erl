%% gleam_tests: runs the tests of the Gleam package, on the nodes of gleam_test_vm. They are, in this order
%%
%%   the functions *_test of the modules *_alone_test, while no companion runs
%%   those of the other modules *_test, beside a companion of this node and a second node, other@127.0.0.1
%%
%% A test is run in a process of its own and passes when that ends in order. Names narrow it to some modules or functions.
-module(gleam_tests).
-export([run/1, one/2, with_companion/1, beams/1, dir/0]).

-define(TEST_MS, 300_000).

run(Names) ->
    Tests = [{M, F} || M <- beams("*_test.beam"), {F, 0} <- M:module_info(exports), lists:suffix("_test", atom_to_list(F)),
                       Names =:= [] orelse lists:member(M, Names) orelse lists:member(F, Names)],
    {Alone, Beside} = lists:partition(fun({M, _}) -> is_alone(M) end, Tests),
    AloneResults = alone(Alone),
    [AloneResults, beside(Beside)].

%% ---- tests ----------------------------------------------------------------------------------------------

%% A remora that a failed test has left is no other's business.
alone(Tests) -> tests(Tests, fun remora_sup:stop/0).

beside([]) -> [];
beside(Tests) -> with_companion(fun() -> tests(Tests, fun() -> ok end) end).

is_alone(M) -> lists:suffix("_alone_test", atom_to_list(M)).

tests(Tests, After) ->
    [begin
         Result = one(io_lib:format("~s:~s", [M, F]), fun() -> M:F() end),
         _ = After(),
         Result
     end || {M, F} <- Tests].

%% One companion for all of Fun. It belongs to this process, so that no test ends it by its end.
with_companion(Fun) ->
    case remora_sup:start_link(#{}) of
        {ok, _} ->
            Results = Fun(),
            ok = remora_sup:stop(),
            Results;
        {error, Reason} ->
            io:format("FAILED  a companion for the tests~n        ~ts~n", [remora_error:format(Reason)]),
            [bad]
    end.

%% ---- one test ---------------------------------------------------------------------------------------------

one(Name, Fun) ->
    default_settings(),
    {Pid, Ref} = spawn_monitor(Fun),
    receive
        {'DOWN', Ref, process, Pid, normal} -> io:format("~ts ok~n", [Name]), good;
        {'DOWN', Ref, process, Pid, Why} -> io:format("FAILED  ~ts~n        ~tp~n", [Name, brief(Why)]), bad
    after ?TEST_MS ->
        io:format("FAILED  ~ts~n        still runs after ~b s: ~tp~n",
                  [Name, ?TEST_MS div 1000, process_info(Pid, [current_stacktrace, messages])]),
        exit(Pid, kill),
        bad
    end.

brief({Why, [{_, _, _, _} | _] = Stack}) -> {Why, [{M, F, length_of(A)} || {M, F, A, _} <- lists:sublist(Stack, 6)]};
brief(Why) -> Why.

length_of(A) when is_list(A) -> length(A);
length_of(A) -> A.

default_settings() ->
    ok = remora_settings:set_allow_atom_creation(false),
    ok = remora_settings:set_max_new_atoms(0),
    ok = remora_settings:set_use_crypto_ids(false),
    ok = remora_settings:set_max_message_size(10_485_760).

dir() -> filename:dirname(code:which(?MODULE)).
beams(Pattern) -> [list_to_atom(filename:basename(F, ".beam")) || F <- lists:sort(filelib:wildcard(Pattern, dir()))].
