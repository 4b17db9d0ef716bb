%% Evaluates the Erlang expressions that the harness sends, and replies in JSON. A Unix socket carries them, so that
%% partitions do not affect the harness and the harness is not a member of the cluster.
-module(chaos_control).

-export([start/1]).

start(Path) ->
    spawn(fun() ->
              {ok, Socket} = gen_tcp:connect({local, Path}, 0, [local, binary, {packet, 4}, {active, false}]),
              serve(Socket)
          end).

%% Each request has its own process, so that one that hangs does not block the next.
serve(Socket) ->
    case gen_tcp:recv(Socket, 0) of
        {ok, <<Id:32, Source/binary>>} ->
            spawn(fun() -> gen_tcp:send(Socket, chaos_log:json(#{id => Id, value => evaluate(Source)})) end),
            serve(Socket);
        {error, _} ->
            halt(4)
    end.

evaluate(Source) ->
    try
        {ok, Tokens, _} = erl_scan:string(binary_to_list(Source) ++ "."),
        {ok, Expressions} = erl_parse:parse_exprs(Tokens),
        {value, Value, _} = erl_eval:exprs(Expressions, []),
        Value
    catch
        Class:Reason:Stack -> {crashed, chaos_log:text({Class, Reason, Stack})}
    end.
