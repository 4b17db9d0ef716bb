%%% @doc Registers many global names, in parts that each fit into the time of one call.
%%%
%%% OTP's name server needs time in proportion to its names for each registration, so no fixed size
%%% suits every cluster. A part is sized by the speed of the last one, and leaves most of its time
%%% for the lock and for a member that slows down.
%%%
%%% The lock of `global' has no queue, so another VM that registers many names can keep it for
%%% longer than that. A part therefore gets its time again as long as the cluster gains names.
%%% @private
-module(remora_name_parts).

-export([write_all/2, next_size/4]).

-define(SIZE_MIN, 16).
-define(SIZE_MAX, 4_096).
-define(GROWTH_MAX, 4). % The names of a part make those of the next one slower.
-define(MARGIN, 10).

%% @doc Answers are in the order of the writes. Each part gets the timeout that the function returns
%% then. After a timeout, the other parts fail in the same way without being tried.
-spec write_all([remora_name_writes:write()], fun(() -> timeout())) -> [remora_store:answer()].
write_all(Writes, TimeoutOfPart) -> write_all(Writes, length(Writes), TimeoutOfPart, ?SIZE_MIN).

write_all([], 0, _TimeoutOfPart, _Size) ->
    [];
write_all(Writes, Count, TimeoutOfPart, Size) ->
    {Part, Later} = lists:split(min(Size, Count), Writes),
    {Us, Answers} = timer:tc(fun() -> write_part(Part, TimeoutOfPart) end),
    case lists:search(fun is_failure/1, Answers) of
        {value, Failure} ->
            Answers ++ [Failure || _ <- Later];
        false ->
            Granted = length([yes || {ok, yes} <- Answers]),
            Next = next_size(Size, Granted, Us, remora_state:call_timeout()),
            Answers ++ write_all(Later, Count - length(Part), TimeoutOfPart, Next)
    end.

write_part(Writes, TimeoutOfPart) ->
    Before = count_names(),
    Answers = remora_store:write_all(Writes, TimeoutOfPart),
    Late = [Write || {Write, {error, timeout}} <- lists:zip(Writes, Answers)],
    case {Late, TimeoutOfPart(), count_names()} of
        {[_ | _], Timeout, Now} when Timeout > 0, Now > Before ->
            merge(Writes, Answers, write_part(Late, TimeoutOfPart));
        _ ->
            Answers
    end.

count_names() ->
    case ets:info(remora_names, size) of
        undefined -> 0;
        Count -> Count
    end.

merge([{_, _, Pid, _} | Writes], [{error, timeout} | Answers], [Again | Others]) ->
    [repeated(Again, Pid) | merge(Writes, Answers, Others)];
merge([_ | Writes], [Answer | Answers], Others) ->
    [Answer | merge(Writes, Answers, Others)];
merge([], [], []) ->
    [].

%% The attempt that timed out has been carried out.
repeated({ok, {no, {taken, Pid}}}, Pid) -> {ok, yes};
repeated(Answer, _Pid) -> Answer.

is_failure({ok, {error, {timeout, _Member}}}) -> true;
is_failure({ok, _}) -> false;
is_failure({error, _}) -> true.

%% @doc A refusal costs the members nothing, so only the granted names show their speed.
-spec next_size(pos_integer(), Granted :: non_neg_integer(), Us :: non_neg_integer(), timeout()) ->
    pos_integer().
next_size(_Size, _Granted, _Us, infinity) ->
    ?SIZE_MAX;
next_size(Size, 0, _Us, _Timeout) ->
    Size;
next_size(Size, Granted, Us, Timeout) ->
    Fitting = Granted * Timeout * 1_000 div (?MARGIN * max(1, Us)),
    max(?SIZE_MIN, lists:min([Fitting, ?GROWTH_MAX * Size, ?SIZE_MAX])).
