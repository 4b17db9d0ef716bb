%%% @doc The log lines about keys and singletons. In each period, a failure is printed when it first
%%% happens. Its repeats, and the failures of too many keys, are summed up at the end of the period.
%%% @private
-module(remora_entity_log).

-export([new/1, add/5, tick/2, flush/1, metadata/2, visible_key/1]).
-export([write/1, write_later/1, log/3]).
-export_type([log/0, report/0, exposure/0]).

-include("remora_entity.hrl").

-type loss() :: #{unfinished | unanswered | postponed => non_neg_integer()}.
%% Why messages were in a process, and not in its queue.
-type exposure() :: direct | next | plain | postponed.
%% The caller of a call learns of the crash. After a crash in a `handler', the process runs on.
-type report() :: {start_failed, Reason :: term()} | ignored
                | {crashed, message | handler | other, Reason :: term()}
                | {forced, drain | lease | turn | shutdown, loss()}
                | {expired, Calls :: pos_integer()}
                %% The process exited, and may not have taken these from its mailbox.
                | {possibly_lost, exposure(), Count :: pos_integer()}
                %% The sender reports the first, and the owner the second.
                | {send_failed, remora_entity_error:error(), Count :: pos_integer()}
                | {dropped, drain | lease | remora_entity_error:error(), Count :: pos_integer()}.
-type line() :: {remora_log:level(), io:format(), [term()], logger:metadata()}.

-define(NAMED_KEYS_MAX, 100).

-record(topic, {
    printed = #{} :: #{term() => []},
    unprinted = 0 :: non_neg_integer(),
    by_key = #{} :: #{term() => pos_integer()}
}).
-record(log, {
    id :: remora_entity_kind:id(),
    ends_at = infinity :: integer() | infinity,
    topics = #{} :: #{Plural :: string() => #topic{}}
}).
-opaque log() :: #log{}.

-spec new(remora_entity_kind:id()) -> log().
new(Id) -> #log{id = Id}.

%% @doc Two failures are the same if their reports are equal without the values in their reasons.
-spec add(Key :: term(), report(), WithoutValues :: report(), NowMs :: integer(), log()) ->
    {[line()], log()}.
add(_Key, {expired, _}, _Outline, _Now, Log) ->
    {[], Log}; % Their callers know.
add(Key, Report, Outline, Now, #log{id = Id, topics = Topics, ends_at = EndsAt} = Log) ->
    {Plural, Cause, Count} = classify(Outline),
    #topic{printed = Printed} = Before = maps:get(Plural, Topics, #topic{}),
    {Lines, Topic} =
        case is_map_key({Key, Cause}, Printed) orelse map_size(Printed) >= ?LOGGED_KEYS_MAX of
            true -> {[], count(Key, Count, Before)};
            false -> {[line(Id, Key, Report)], Before#topic{printed = Printed#{{Key, Cause} => []}}}
        end,
    {Lines, Log#log{topics = Topics#{Plural => Topic}, ends_at = min(EndsAt, Now + ?LOG_PERIOD_MS)}}.

classify({start_failed, Reason}) -> {"failed starts", Reason, 1};
classify(ignored) -> {"ignored starts", ignore, 1};
classify({crashed, _, Reason}) -> {"crashes", Reason, 1};
classify({forced, Cause, _}) -> {"forced stops", Cause, 1};
classify({possibly_lost, Why, Count}) -> {"possibly lost messages", Why, Count};
classify({_, {Delivery, Cause}, Count}) ->
    {"dropped messages", {Delivery, remora_entity_error:code(Cause)}, Count};
classify({_, Cause, Count}) -> {"dropped messages", Cause, Count}.

count(Key, Count, #topic{unprinted = Unprinted, by_key = ByKey} = Topic) ->
    Topic#topic{unprinted = Unprinted + Count,
                by_key = case is_map_key(Key, ByKey) orelse map_size(ByKey) < ?NAMED_KEYS_MAX of
                             true -> ByKey#{Key => maps:get(Key, ByKey, 0) + Count};
                             false -> ByKey
                         end}.

-spec tick(NowMs :: integer(), log()) -> {[line()], log()}.
tick(Now, #log{ends_at = EndsAt} = Log) when Now < EndsAt -> {[], Log};
tick(_Now, Log) -> flush(Log).

-spec flush(log()) -> {[line()], log()}.
flush(#log{id = Id, topics = Topics}) ->
    {[summary(Id, Plural, Topic) || {Plural, Topic} <- maps:to_list(Topics), Topic#topic.unprinted > 0],
     new(Id)}.

%% ---- Sentences ---------------------------------------------------------------------------------

summary({singleton, Name}, Plural, #topic{unprinted = Count}) ->
    {warning, "the singleton ~ts had ~b more ~s", [Name, Count, Plural], #{}};
summary(Name, Plural, #topic{unprinted = Count, by_key = ByKey}) ->
    Named = [io_lib:format("~ts (~b)", [show_key(visible_key(Key)), Number], [{chars_limit, 200}])
             || {Key, Number} <- lists:reverse(lists:keysort(2, maps:to_list(ByKey)))],
    Others = ["and others" || lists:sum(maps:values(ByKey)) < Count],
    {warning, "entities of ~ts had ~b more ~s: ~ts",
     [Name, Count, Plural, lists:join(", ", Named ++ Others)], #{entity_kind => Name}}.

line({singleton, Name}, _Key, Report) ->
    erlang:append_element(sentence(["the singleton ", Name], Report), #{});
line(Name, Key, Report) ->
    erlang:append_element(sentence(["the entity ", show_key(visible_key(Key)), " of ", Name], Report),
                          metadata(Name, Key)).

%% Without `+pc unicode', Erlang prints a text beyond Latin-1 as bytes, which nobody can search for.
show_key(Key) when is_tuple(Key) ->
    ["{", lists:join(",", [show_key(Part) || Part <- tuple_to_list(Key)]), "}"];
show_key(Key) ->
    Chars = is_binary(Key) andalso unicode:characters_to_list(Key),
    case io_lib:printable_unicode_list(Chars) andalso length(Chars) < byte_size(Key) of
        true -> ["<<", io_lib:write_string(Chars), "/utf8>>"];
        false -> io_lib:format("~0tp", [Key])
    end.

-spec metadata(Kind :: binary(), Key :: term()) -> logger:metadata().
metadata(Name, Key) ->
    Visible = visible_key(Key),
    #{entity_kind => Name,
      entity_key => case is_formattable(Visible) of
                        true -> Visible;
                        false -> remora_text:line(show_key(Visible))
                    end}.

%% Elixir's formatter takes a binary for UTF-8, and calls `to_string' on a struct. Erlang's flattens
%% a list. Neither escapes a line break.
is_formattable(Key) when is_binary(Key) -> remora_text:line(Key) =:= Key;
is_formattable(Key) when is_atom(Key) -> is_formattable(atom_to_binary(Key));
is_formattable(Key) when is_list(Key) ->
    try lists:flatten(Key) of
        Flat -> not io_lib:printable_unicode_list(Flat) orelse is_formattable(remora_text:text(Flat))
    catch error:function_clause -> false
    end;
is_formattable(#{'__struct__' := _}) -> false;
is_formattable(Key) -> not is_bitstring(Key).

%% @doc Replaces each struct that has an `Inspect' of the application by what that shows. The three
%% dots tell `remora entities' that this is not the whole key.
-spec visible_key(term()) -> term().
visible_key(Tuple) when is_tuple(Tuple) -> list_to_tuple(visible_key(tuple_to_list(Tuple)));
visible_key([Head | Tail]) -> [visible_key(Head) | visible_key(Tail)];
visible_key(Map) when is_map(Map) ->
    case has_own_inspect(Map) of
        true -> {'...', elixir('Elixir.Kernel', inspect, Map)};
        false -> maps:from_list(visible_key(maps:to_list(Map)))
    end;
visible_key(Other) -> Other.

has_own_inspect(#{'__struct__' := Name} = Struct) when is_atom(Name) ->
    try application:get_application(elixir('Elixir.Inspect', impl_for, Struct)) =/= {ok, elixir}
    catch error:undef -> false % This VM has no Elixir.
    end;
has_own_inspect(_Map) ->
    false.

%% The variables keep xref and Dialyzer from looking for Elixir.
elixir(Module, Function, Argument) -> Module:Function(Argument).

sentence(Subject, ignored) ->
    sentence(Subject, {start_failed, ignore});
sentence(Subject, {start_failed, Reason}) ->
    {error, "~ts failed to start: ~ts", [Subject, remora_failure:outline(Reason)]};
sentence(Subject, {crashed, During, Reason}) ->
    {error, "~ts ~s: ~ts", [Subject, crash(During), remora_failure:outline(Reason)]};
sentence(Subject, {forced, Cause, Loss}) ->
    Parts = [[integer_to_list(Count), " ", lost(What)] || {What, Count} <- maps:to_list(Loss),
                                                          Count > 0],
    {warning, "~ts was stopped by force, because ~ts~ts",
     [Subject, cause(Cause), [["; abandoned: ", lists:join(", ", Parts)] || Parts =/= []]]};
sentence(Subject, {possibly_lost, postponed, Count}) ->
    {warning, "~b of the messages for ~ts may be lost: it had postponed them when it exited; they "
              "are not repeated", [Count, Subject]};
sentence(Subject, {possibly_lost, Why, Count}) ->
    {warning, "~b of the messages for ~ts may be lost: it exited, and may not have taken them from "
              "its mailbox; they are not repeated. ~s", [Count, Subject, advice(Why)]};
sentence(Subject, {send_failed, Error, Count}) ->
    {warning, "~b of the messages for ~ts failed: ~ts", [Count, Subject, cause(Error)]};
sentence(Subject, {dropped, Cause, Count}) ->
    {warning, "~b queued messages for ~ts are dropped, and their senders are gone: ~ts",
     [Count, Subject, cause(Cause)]}.

advice(next) ->
    "It had just been given its next message";
advice(plain) ->
    "The option mailbox => queue keeps them only for a gen_server, a gen_statem or a Gleam actor";
advice(direct) ->
    "It has mailbox => direct (Gleam: with_direct_mailbox); the default would have kept them".

crash(message) -> "exited while it handled a message, which is not repeated";
crash(handler) -> "caught a failure";
crash(other) -> "exited".

cause(drain) -> "it had to leave this node, and its work outlasted its shutdown time";
cause(Lost) when Lost =:= lease; Lost =:= turn -> "its lease ended";
cause(shutdown) -> "it did not exit within its shutdown time";
cause(Error) ->
    remora_entity_error:format(remora_entity_error:map_reason(fun remora_failure:outline/1, Error)).

lost(unfinished) -> "message in progress";
lost(unanswered) -> "calls without a reply";
lost(postponed) -> "postponed or self-sent messages".

%% ---- Writing -----------------------------------------------------------------------------------

-spec write([line()]) -> ok.
write(Lines) ->
    lists:foreach(fun({Level, Format, Arguments, Metadata}) ->
                          ok = logger:set_process_metadata(Metadata),
                          remora_log:own(Level, Format, Arguments)
                  end, Lines),
    logger:unset_process_metadata().

%% @doc A busy log handler makes its caller wait, so another process calls it.
-spec write_later([line()]) -> ok.
write_later(Lines) ->
    _ = Lines =/= [] andalso spawn(?MODULE, write, [Lines]),
    ok.

-spec log(remora_log:level(), io:format(), [term()]) -> ok.
log(Level, Format, Arguments) -> write_later([{Level, Format, Arguments, #{}}]).
