%% The singleton. It writes its token to the ledger all the time, so that two instances at once leave a trace.
-module(chaos_singleton).
-behaviour(gen_server).

-export([child_spec/0, start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(WRITE_EVERY_MS, 50).
-define(WRITES_AT_SHUTDOWN, 6).

child_spec() ->
    Handover = fun(Pid) -> gen_server:call(Pid, token) end,
    remora_singleton:child_spec(?MODULE, {?MODULE, start_link, []}, #{handover => Handover}).

start_link(Held) -> gen_server:start_link({local, ?MODULE}, ?MODULE, Held, []).

init(#{token := Token, handed_over := HandedOver}) ->
    process_flag(trap_exit, true),
    chaos_log:ledger(started, #{token => Token, handed_over => HandedOver}),
    self() ! write,
    {ok, Token}.

handle_call(token, _From, Token) -> {reply, Token, Token}.

handle_cast(_Request, Token) -> {noreply, Token}.

handle_info(write, Token) ->
    write(Token),
    erlang:send_after(?WRITE_EVERY_MS, self(), write),
    {noreply, Token};
handle_info(_Message, Token) ->
    {noreply, Token}.

%% Like a server that flushes a buffer, it keeps writing for 300 ms of its shutdown timeout of 500 ms.
terminate(_Reason, Token) ->
    chaos_log:ledger(stopping, #{token => Token}),
    lists:foreach(fun(_) -> write(Token), timer:sleep(?WRITE_EVERY_MS) end, lists:seq(1, ?WRITES_AT_SHUTDOWN)),
    write(Token).

write(Token) -> chaos_log:ledger(wrote, #{token => Token}).
