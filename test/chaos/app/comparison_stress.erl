%% The work of the comparison's rows, besides the usual traffic. Each function returns how many of its results were wrong.
-module(comparison_stress).

-export([cast_bulk/2, compute_and_listen/1, broadcast_then_send/2, churn/2, visit/1, claim/1]).
-export([release_in_rejoin/1]).
-export([took/2]).

-define(WAIT_MS, 30_000).
-define(GROUP, off_heap).
-define(MEMBERS, 200).

%% A cast that was accepted must run.
cast_bulk(Vm, Megabytes) ->
    Data = binary:copy(<<1>>, 1_000_000),
    Results = [comparison_api:cast(Vm, ?MODULE, took, [self(), Data]) || _ <- lists:seq(1, Megabytes)],
    Accepted = length([ok || ok <- Results]),
    Megabytes - Accepted + count_missing(took, Accepted).

took(Caller, _Data) -> Caller ! took.

compute_and_listen(Seconds) ->
    [ok = comparison_api:join(?GROUP, spawn_opt(fun() -> member(0, true) end, [{message_queue_data, off_heap}]))
     || _ <- lists:seq(1, ?MEMBERS)],
    Compute = fun(_) -> length(lists:sort([rand:uniform() || _ <- lists:seq(1, 2_000)])) end,
    [spawn(fun() -> repeat(Seconds, Compute) end) || _ <- lists:seq(1, 50)],
    0.

member(Last, IsInOrder) ->
    receive
        {news, Number, _Text} -> member(Number, IsInOrder andalso Number =:= Last + 1);
        {direct, Number} -> member(Last, IsInOrder andalso Number =:= Last);
        {report, Sender} -> Sender ! {in_order, IsInOrder}
    end.

%% A direct message must not overtake the broadcast before it.
broadcast_then_send(Vm, Seconds) ->
    Members = await_members(Vm),
    repeat(Seconds, fun(Number) ->
                        comparison_api:broadcast(?GROUP, {news, Number, <<0:1_000/unit:8>>}),
                        hd(Members) ! {direct, Number},
                        timer:sleep(20)
                    end),
    [Pid ! {report, self()} || Pid <- Members],
    count_missing({in_order, true}, ?MEMBERS).

await_members(Vm) ->
    case [Pid || Pid <- comparison_api:members(?GROUP), node(Pid) =:= Vm] of
        Members when length(Members) =:= ?MEMBERS -> Members;
        _ -> timer:sleep(50), await_members(Vm)
    end.

%% The other VM must see each write as soon as it has returned.
churn(Vm, Seconds) ->
    IsSeen = fun(ok, Key, Holder) -> erpc:call(Vm, comparison_api, whereis, [Key]) =:= Holder;
                ({error, _}, _, _) -> true % It may have waited too long for the lock.
             end,
    Turn = fun(Number) ->
               {Key, Holder} = {comparison_names:key("churn", Number), spawn(timer, sleep, [infinity])},
               HasCome = IsSeen(comparison_api:register(Key, Holder), Key, Holder),
               HasGone = IsSeen(comparison_api:unregister(Key), Key, undefined),
               exit(Holder, shutdown),
               timer:sleep(20),
               HasCome andalso HasGone
           end,
    length([wrong || false <- repeat(Seconds, Turn)]).

%% This runs on a node that has the cookie for the VMs only, and exits with the count.
visit([Cookie | Vms]) ->
    [erlang:set_cookie(Vm, Cookie) || Vm <- Vms],
    Results = [catch erpc:call(hd(Vms), timer, sleep, [500], ?WAIT_MS) || _ <- lists:seq(1, 10)],
    halt(length([Result || Result <- Results, Result =/= ok])).

%% A VM that has just started must not be granted the name that a running one holds.
claim(Vm) ->
    Claim = fun(_) ->
                comparison_api:meet(Vm),
                register_unless_taken(atom_to_binary(Vm), spawn(timer, sleep, [infinity]))
            end,
    {Microseconds, Result} = timer:tc(comparison_load, recorded, [claim, #{}, Claim]),
    chaos_log:history(first_registration, #{ms => Microseconds div 1_000}),
    length([granted || Result =:= ok]).

register_unless_taken(Key, Pid) ->
    chaos_tables:until_ok(fun() ->
                              case comparison_api:register(Key, Pid) of
                                  {error, taken} -> taken;
                                  {error, {taken, _}} -> taken;
                                  Result -> Result
                              end
                          end).

%% This VM's own `global' gives each name to a successor. If the name returned, one of the two would be killed.
release_in_rejoin(Vm) ->
    Turn = fun(Number) ->
               Key = comparison_names:key("rejoin", Number),
               [First, Second] = Pair = [spawn(timer, sleep, [infinity]) || _ <- [1, 2]],
               case comparison_api:register(Key, First) of
                   ok -> global:unregister_name(Key), global:register_name(Key, Second);
                   {error, _} -> no
               end,
               timer:sleep(20),
               Pair
           end,
    erlang:disconnect_node(Vm),
    Holders = lists:append(repeat(2, Turn)),
    global:sync(),
    Killed = [Pid || Pid <- Holders, not is_process_alive(Pid)],
    [exit(Pid, shutdown) || Pid <- Holders],
    length(Killed).

count_missing(_Message, 0) ->
    0;
count_missing(Message, Count) ->
    receive Message -> count_missing(Message, Count - 1)
    after ?WAIT_MS -> Count
    end.

repeat(Seconds, Fun) -> repeat(erlang:monotonic_time(millisecond) + 1_000 * Seconds, Fun, 1).

repeat(Until, Fun, Number) ->
    case erlang:monotonic_time(millisecond) < Until of
        true -> Result = Fun(Number), [Result | repeat(Until, Fun, Number + 1)];
        false -> []
    end.
