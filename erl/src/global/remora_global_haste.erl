%%% @doc Lets a VM that knows only its companion join others as soon as a plain VM would.
%%%
%%% OTP's locker begins a join after 200 ms if it knows no node, and after more than a second
%%% otherwise. So while such a VM waits to join, the locker's copy of the members leaves the
%%% companion out. A locker that knows no node first locks this VM, and then updates that copy. The
%%% companion is put back at that moment, so the join locks it as usual.
%%%
%%% A busy locker could update its copy after its first lock, and would then skip the companion. So
%%% only an idle one is told. These functions run in the name server (remora_global_guard).
%%% @private
-module(remora_global_haste).

-export([new/0, observe/3, stop/1]).

-export_type([haste/0]).

-define(LOCKER, 8). % The position of `the_locker' in the state of global_name_server.
-define(POLL_MS, 5).

-record(haste, {
    locker :: pid() | undefined,
    known = #{} :: map(),
    phase = off :: off | {awaiting_idle_locker | left_out, Companion :: node()},
    timer :: reference() | undefined
}).
-opaque haste() :: #haste{}.

-spec new() -> haste().
new() -> #haste{}.

-spec observe(sys:system_event(), Companion :: node() | none, haste()) -> haste().
observe({noreply, ServerState}, Companion, #haste{known = Before} = Haste) ->
    case remora_global_parting:known_in(ServerState) of
        Before -> Haste;
        Known -> update(Companion, Haste#haste{locker = element(?LOCKER, ServerState), known = Known})
    end;
observe({in, {timeout, Timer, ?MODULE}}, _Companion,
        #haste{phase = {awaiting_idle_locker, Companion}, timer = Timer} = Haste) ->
    leave_out(Companion, Haste);
observe({in, {'$gen_call', {Locker, _Tag}, {set_lock, _Id}}}, _Companion,
        #haste{phase = {left_out, Companion}, locker = Locker} = Haste) ->
    await_idle_locker(Companion, stop(Haste));
observe(_Event, _Companion, Haste) ->
    Haste.

%% @doc Puts the companion back, unless the name server has lost it.
-spec stop(haste()) -> haste().
stop(#haste{phase = {left_out, Companion}, known = Known, locker = Locker} = Haste)
  when is_map_key(Companion, Known) ->
    Locker ! {add_to_known, [Companion]},
    Haste#haste{phase = off};
stop(Haste) ->
    Haste#haste{phase = off}.

update(Companion, #haste{known = Known, phase = Phase} = Haste) ->
    {Members, Marks} = lists:partition(fun erlang:is_atom/1, maps:keys(Known)),
    IsWanted = Members =:= [Companion] andalso lists:keymember(pending, 1, Marks),
    case {IsWanted, Phase} of
        {true, off} -> await_idle_locker(Companion, Haste);
        {true, _} -> Haste;
        {false, _} -> stop(Haste)
    end.

%% The name server ignores the timers that it does not know.
await_idle_locker(Companion, Haste) ->
    Haste#haste{phase = {awaiting_idle_locker, Companion},
                timer = erlang:start_timer(?POLL_MS, self(), ?MODULE)}.

leave_out(Companion, #haste{locker = Locker} = Haste) ->
    case process_info(Locker, [current_function, status, message_queue_len]) of
        [{_, {global, loop_the_locker, _}}, {_, waiting}, {_, 0}] ->
            Locker ! {remove_from_known, Companion},
            Haste#haste{phase = {left_out, Companion}};
        _ ->
            await_idle_locker(Companion, Haste)
    end.
