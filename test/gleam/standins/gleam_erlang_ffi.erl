%% gleam_erlang_ffi: the stand-ins that wait for a message. remora recognises them by this module's name.
-module(gleam_erlang_ffi).
-export([receive_/2, receive_forever/1, actor_receive/1, selector_receive/2, selector_receive_forever/1]).

%% As in the real library, a receive calls no other module.
tag({subject, _, Ref}) -> Ref;
tag({named_subject, Name}) -> Name.

receive_({subject, Pid, _}, _) when Pid =/= self() -> error(<<"Cannot receive with a subject owned by another process">>);
receive_(S, Timeout) ->
    Tag = tag(S),
    receive {Tag, M} -> {ok, M} after Timeout -> {error, nil} end.

receive_forever(S) ->
    Tag = tag(S),
    receive {Tag, M} -> M end.

%% Of the system messages that a real actor answers, remora sends only `resume'.
actor_receive(S) ->
    receive
        M when is_map_key({element(1, M), tuple_size(M)}, S) -> (map_get({element(1, M), tuple_size(M)}, S))(M);
        {system, {Pid, _} = From, resume} when is_pid(Pid) -> gen_server:reply(From, ok), actor_receive(S)
    end.

selector_receive(Sel, Timeout) ->
    receive
        {'DOWN', Ref, _, _, _} = M when is_map_key({down, Ref}, Sel) -> {ok, (map_get({down, Ref}, Sel))(M)};
        M when is_map_key({element(1, M), tuple_size(M)}, Sel) ->
            {ok, (map_get({element(1, M), tuple_size(M)}, Sel))(M)};
        M when is_map_key(other, Sel) -> {ok, (map_get(other, Sel))(M)}
    after Timeout -> {error, nil} end.
selector_receive_forever(Sel) -> {ok, P} = selector_receive(Sel, infinity), P.
