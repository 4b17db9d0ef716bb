%%% @doc What remora runs inside an entity or a singleton: a debug function (sys:install/2) of a
%%% `gen_server' or `gen_statem', and a filter of `logger' that sees any crash. Neither leaves a
%%% message where the application could find it.
%%%
%%% Only a process can remove messages from its mailbox. So it pauses, while its owner reads the
%%% mailbox and decides. The owner, a shard or a singleton's inbox, gets `{?MODULE, Pid, event()}'.
%%% @private
-module(remora_entity_hook).

-export([new/0, install/3, is_installed/1, forget/1, offering/2, offered/2, follow/1, recall/1]).
-export([last_taken/1, postponed/1, was_overtaken/1, resume/2, watch_crashes/0]).
%% These run in the process.
-export([debug/3, filter/2]).
-export_type([cell/0, event/0, pause/0]).

%% With `overtaken' the process is about to handle another message than the offered one. With
%% `between' it has finished a callback, and with `last' it will run no more of the application.
-type pause() :: overtaken | between | last.
-type event() :: {at_rest, LastTaken :: non_neg_integer()} | {paused, pause(), reference()}.
%% The process and its owner share these numbers, which outlive a kill.
-opaque cell() :: atomics:atomics_ref().

-define(IS_INSTALLED, 1).
-define(OFFER, 2). % It has the number of the offered message, negated until that has been sent.
-define(TAKEN, 3).
-define(OTHERS, 4). % It counts the messages that did not come through remora.
-define(POSTPONED, 5).
-define(WANTED, 6).
-define(SLOTS, 6).

%% The owner wants one of these at the end of the current callback.
-define(NOTHING, 0).
-define(NOTICE, 1).
-define(PAUSE, 2).

-define(LAST_PAUSE_MS, 1_000).

-record(hook, {
    owner :: pid(),
    cell :: cell(),
    is_followed = false :: boolean(),
    %% A state machine holds these events. The new ones come before those that it retries.
    new = 0 :: non_neg_integer(),
    retried = 0 :: non_neg_integer(),
    postponed = 0 :: non_neg_integer()
}).

%% ---- In the owner ------------------------------------------------------------------------------

-spec new() -> cell().
new() -> atomics:new(?SLOTS, []).

%% @doc The answer is `{Tag, ok}'.
-spec install(pid(), Tag :: term(), cell()) -> ok.
install(Pid, Tag, Cell) ->
    Hook = {?MODULE, fun ?MODULE:debug/3, #hook{owner = self(), cell = Cell}},
    Pid ! {system, {self(), Tag}, {debug, {install, Hook}}},
    atomics:put(Cell, ?IS_INSTALLED, 1).

-spec is_installed(cell()) -> boolean().
is_installed(Cell) -> atomics:get(Cell, ?IS_INSTALLED) =:= 1.

%% @doc Call it when the process is idle. If it has not reported its last offer, sys:no_debug/1 has
%% removed the function.
-spec forget(cell()) -> ok.
forget(Cell) ->
    case atomics:get(Cell, ?OFFER) > 0 of
        true -> lists:foreach(fun(Slot) -> atomics:put(Cell, Slot, 0) end, [?OFFER, ?IS_INSTALLED]);
        false -> ok
    end.

%% @doc This precedes the look that finds the process idle, so that it cannot begin other work
%% unnoticed. The number 0 withdraws the offer.
-spec offering(non_neg_integer(), cell()) -> ok.
offering(Number, Cell) -> atomics:put(Cell, ?OFFER, -Number).

-spec offered(pos_integer(), cell()) -> ok.
offered(Number, Cell) ->
    _ = atomics:compare_exchange(Cell, ?OFFER, -Number, Number),
    ok.

%% @doc Asks for `at_rest' when the current callback ends.
-spec follow(cell()) -> ok.
follow(Cell) ->
    _ = atomics:compare_exchange(Cell, ?WANTED, ?NOTHING, ?NOTICE),
    ok.

%% @doc Asks for a pause when the current callback ends.
-spec recall(cell()) -> ok.
recall(Cell) -> atomics:put(Cell, ?WANTED, ?PAUSE).

-spec last_taken(cell()) -> non_neg_integer().
last_taken(Cell) -> atomics:get(Cell, ?TAKEN).

-spec postponed(cell()) -> non_neg_integer().
postponed(Cell) -> atomics:get(Cell, ?POSTPONED).

%% @doc Whether the process has taken other messages since the last offer, or since this question.
-spec was_overtaken(cell()) -> boolean().
was_overtaken(Cell) -> atomics:exchange(Cell, ?OTHERS, 0) > 0.

%% @doc Ends a pause. The process first removes these messages.
-spec resume(reference(), [term()]) -> ok.
resume(Alias, Messages) ->
    Alias ! {Alias, Messages},
    ok.

%% @doc The filter goes first, because others drop crash reports.
-spec watch_crashes() -> ok.
watch_crashes() ->
    _ = case logger:get_primary_config() of
            #{filters := [{?MODULE, _} | _]} -> ok;
            #{} ->
                _ = logger:remove_primary_filter(?MODULE),
                logger:add_primary_filter(?MODULE, {fun ?MODULE:filter/2, []})
        end,
    ok.

%% ---- In the process ----------------------------------------------------------------------------

-spec debug(#hook{}, sys:system_event(), Name :: term()) -> #hook{}.
debug(Hook, {in, _Message}, _Name) -> took(Hook);
debug(Hook, {in, {internal, _}, _State}, _Name) -> add_event(Hook);
debug(Hook, {in, _Event, _State}, _Name) -> took(add_event(Hook));
debug(Hook, {noreply, _State}, _Name) -> finished(Hook);
debug(Hook, {out, _Reply, _To, _State}, _Name) -> finished(Hook);
debug(#hook{cell = Cell} = Before, {Fate, _Event, State, NextState}, _Name)
  when Fate =:= consume; Fate =:= postpone ->
    Hook = retry(NextState =/= State, postpone(Fate, take_event(Before))),
    %% The event that it handles next does not wait.
    #hook{retried = Retried, postponed = Postponed} = take_event(Hook),
    atomics:put(Cell, ?POSTPONED, Retried + Postponed),
    finished(Hook);
debug(#hook{owner = Owner} = Hook, {terminate, _Reason, _State}, _Name) ->
    pause(Owner, last),
    Hook;
debug(Hook, _Event, _Name) ->
    Hook.

add_event(#hook{new = New} = Hook) -> Hook#hook{new = New + 1}.

take_event(#hook{new = 0, retried = Retried} = Hook) -> Hook#hook{retried = max(0, Retried - 1)};
take_event(#hook{new = New} = Hook) -> Hook#hook{new = New - 1}.

postpone(postpone, #hook{postponed = Postponed} = Hook) -> Hook#hook{postponed = Postponed + 1};
postpone(consume, Hook) -> Hook.

%% A change of state retries all postponed events.
retry(true, #hook{retried = Retried, postponed = Postponed} = Hook) ->
    Hook#hook{retried = Retried + Postponed, postponed = 0};
retry(false, Hook) ->
    Hook.

%% If the offer has been sent and the mailbox is empty, this message is the offered one.
took(#hook{owner = Owner, cell = Cell} = Hook) ->
    case atomics:exchange(Cell, ?OFFER, 0) of
        0 ->
            atomics:add(Cell, ?OTHERS, 1),
            Hook;
        Number ->
            case Number > 0 andalso is_mailbox_empty() of
                true -> atomics:put(Cell, ?TAKEN, Number);
                false -> pause(Owner, overtaken)
            end,
            atomics:put(Cell, ?OTHERS, 0),
            Hook#hook{is_followed = true}
    end.

%% On OTP 25, a process counts a message of its own only once a `receive' has come across it.
is_mailbox_empty() ->
    remove({?MODULE, never_sent}),
    process_info(self(), message_queue_len) =:= {message_queue_len, 0}.

finished(#hook{owner = Owner, cell = Cell, is_followed = IsFollowed} = Hook) ->
    case atomics:exchange(Cell, ?WANTED, ?NOTHING) of
        ?NOTHING when not IsFollowed ->
            Hook;
        Wanted ->
            Wanted =:= ?PAUSE andalso pause(Owner, between),
            Owner ! {?MODULE, self(), {at_rest, last_taken(Cell)}},
            Hook#hook{is_followed = false}
    end.

%% @doc A crash report is the last thing that a process of proc_lib does.
-spec filter(logger:log_event(), []) -> ignore.
filter(#{msg := {report, #{label := {proc_lib, crash}}}, meta := #{pid := Pid}}, [])
  when Pid =:= self() ->
    case remora_parent:owner() of
        {ok, Owner} -> pause(Owner, last);
        error -> ok
    end,
    ignore;
filter(_Event, []) ->
    ignore.

%% An exiting process need not wait for the answer, because it takes no more messages either way.
pause(Owner, Why) ->
    Alias = monitor(process, Owner, [{alias, reply_demonitor}]),
    Owner ! {?MODULE, self(), {paused, Why, Alias}},
    receive
        {Alias, Messages} -> lists:foreach(fun remove/1, Messages);
        {'DOWN', Alias, _, _, _} -> ok
    after case Why of last -> ?LAST_PAUSE_MS; _ -> infinity end ->
        ok
    end.

remove(Message) -> receive Message -> ok after 0 -> ok end.
