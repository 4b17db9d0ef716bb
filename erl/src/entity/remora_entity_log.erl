%%% @doc Logs what has gone wrong with a key or a singleton.
%%% @private
-module(remora_entity_log).

-export([report/3, abandoned/1, log/3]).
-export_type([report/0]).

-type loss() :: #{unfinished | unanswered | postponed => non_neg_integer()}.
-type report() :: {start_failed | crashed, Reason :: term()}
                | {forced, drain | lease | turn | shutdown, loss()}
                | {dropped, drain | lease | remora_entity_error:error(), Count :: pos_integer()}.

-spec report(remora_entity_kind:id(), Key :: term(), report()) -> ok.
report(Id, Key, {start_failed, Reason}) ->
    log(error, "~ts failed to start: ~0tP", [subject(Id, Key), Reason, 50]);
report(Id, Key, {crashed, Reason}) ->
    log(warning, "~ts exited while it handled a message, which is not repeated: ~0tP",
        [subject(Id, Key), Reason, 50]);
report(Id, Key, {forced, Cause, Loss}) ->
    Parts = [[integer_to_list(Count), " ", lost(What)] || {What, Count} <- maps:to_list(Loss),
                                                          Count > 0],
    log(warning, "~ts was stopped by force, because ~ts~ts",
        [subject(Id, Key), cause(Cause),
         [["; abandoned: ", lists:join(", ", Parts)] || Parts =/= []]]);
report(Id, Key, {dropped, Cause, Count}) ->
    log(warning, "~b queued messages for ~ts are dropped, and their senders are gone: ~ts",
        [Count, subject(Id, Key), cause(Cause)]).

%% @doc A busy log handler makes its caller wait, so another process calls it.
-spec log(remora_log:level(), io:format(), [term()]) -> ok.
log(Level, Format, Arguments) ->
    _ = spawn(remora_log, own, [Level, Format, Arguments]),
    ok.

%% @doc How many accepted messages the report gives up.
-spec abandoned(report()) -> non_neg_integer().
abandoned({forced, _, Loss}) -> lists:sum(maps:values(Loss));
abandoned({dropped, _, Count}) -> Count;
abandoned({_, _}) -> 0.

subject({singleton, Name}, _Key) -> ["the singleton ", Name];
subject(Name, Key) -> io_lib:format("the entity ~0tp of ~ts", [Key, Name]).

cause(drain) -> "it had to leave this node, and its work outlasted its shutdown time";
cause(Lost) when Lost =:= lease; Lost =:= turn -> "its lease ended";
cause(shutdown) -> "it did not exit within its shutdown time";
cause(Error) -> remora_entity_error:format(Error).

lost(unfinished) -> "message in progress";
lost(unanswered) -> "calls without a reply";
lost(postponed) -> "postponed or self-sent messages".
