%% ledger: judges whether two ever ran at the same time. On a node of its own is a process that takes entries, each with the token
%% of who writes it. An entry that was written after one with a greater token is refused. The singleton of the suites writes
%% one every few milliseconds: so the ledger also knows how long nobody ran.
%%
%% All nodes are on one machine, and say when they wrote by its one clock: what is late on its way is not late.
-module(ledger).

-export([open/0, close/0, writes/1, turns/0, refused/0, gap_after/1]).
-export([start_writer/3, writer/4, start_stubborn_writer/2]).

-define(WRITE_MS, 3).
-define(RECENT_US, 100_000).

%% ---- the judge --------------------------------------------------------------------------------------------------------

open() ->
    Self = self(),
    Pid = spawn(fun() -> Self ! {self(), true = register(ledger, self())}, ledger([], []) end),
    receive {Pid, true} -> ok end.

close() ->
    Ref = monitor(process, ledger),
    ledger ! close,
    receive {'DOWN', Ref, _, _, _} -> ok end.

%% What it keeps is the turn of each token, {Node, Token, FirstUs, LastUs}, the greatest first; and of refused entries
%% {Node, Token}.
ledger(Turns, Refused) ->
    receive
        {entry, Node, Token, At} ->
            case entry(Node, Token, At, Turns) of
                late -> ledger(Turns, [{Node, Token} | Refused]);
                Now -> ledger(Now, Refused)
            end;
        {ask, From, Ref, What} -> From ! {Ref, What(Turns, Refused)}, ledger(Turns, Refused);
        close -> ok
    end.

entry(Node, Token, At, [{Node, Token, First, Last} | Before]) -> [{Node, Token, First, max(Last, At)} | Before];
entry(_, Token, At, [{_, Greater, First, _} | _]) when Token < Greater, At > First -> late;
entry(Node, Token, At, [{_, Greater, _, _} = Turn | Before]) when Token < Greater ->
    case entry(Node, Token, At, Before) of
        late -> late;
        Now -> [Turn | Now]
    end;
entry(Node, Token, At, Turns) -> [{Node, Token, At, At} | Turns].

%% Who does, with a token greater than this one.
writes(Token) ->
    ask(fun([{Node, Now, _, At} | _], _) when Now > Token -> At > clock() - ?RECENT_US andalso {Node, Now};
           (_, _) -> false
        end).

turns() -> ask(fun(Turns, _) -> lists:reverse(Turns) end).
refused() -> ask(fun(_, Refused) -> Refused end).
ask(What) ->
    Ref = make_ref(),
    ledger ! {ask, self(), Ref, What},
    receive {Ref, Answer} -> Answer end.

%% Ms in which nobody ran after the turn of this token.
gap_after(Token) ->
    [{_, _, _, Last}, {_, _, First, _} | _] = lists:dropwhile(fun({_, T, _, _}) -> T =/= Token end, turns()),
    (First - Last) div 1_000.

clock() -> os:perf_counter(microsecond). % CLOCK_MONOTONIC

%% ---- the singleton ----------------------------------------------------------------------------------------------------

%% For remora_singleton:child_spec/3: {ledger, start_writer, [Node of the ledger, StartMs]}.
start_writer(Ledger, StartMs, Held) -> proc_lib:start_link(?MODULE, writer, [self(), Ledger, StartMs, Held]).

%% It writes on until it is killed.
start_stubborn_writer(Ledger, #{token := Token} = Held) ->
    {ok, spawn_link(fun() -> process_flag(trap_exit, true), write(Ledger, Token, Held) end)}.

writer(Parent, Ledger, StartMs, #{token := Token} = Held) ->
    receive after StartMs -> ok end,
    proc_lib:init_ack(Parent, {ok, self()}),
    write(Ledger, Token, Held).

write(Ledger, Token, Held) ->
    {ledger, Ledger} ! {entry, node(), Token, clock()},
    receive
        {'$gen_call', From, which_token} -> gen_server:reply(From, Token);
        {'$gen_call', From, handed_over} -> gen_server:reply(From, maps:get(handed_over, Held));
        {'$gen_call', From, state} -> gen_server:reply(From, {state_of, Token})
    after ?WRITE_MS -> ok
    end,
    write(Ledger, Token, Held).
