%%% @doc The child that a supervisor sees for a named Gleam actor. It exits when the actor does, unless the actor has
%%% lost its name in a conflict. Then it waits until the name is free and starts another actor, which costs the
%%% supervisor none of its restarts.
%%% @private
-module(remora_standby).

-export([new/2, start_link/2]).
-export([init/3]).

-export_type([child/0]).

-define(LOOK_MS, 500).

-type start() :: fun(() -> {ok, {started, pid(), Data :: term()}} | {error, term()}).
-type holder() :: fun(() -> {ok, pid()} | {error, free | unknown}).

-record(child, {
    start :: start(),                % Starts the actor, linked to the caller, and registers it.
    holder :: holder(),
    has_run :: atomics:atomics_ref() % It is shared by all restarts of one child.
}).
-opaque child() :: #child{}.

-spec new(start(), holder()) -> child().
new(Start, Holder) -> #child{start = Start, holder = Holder, has_run = atomics:new(1, [])}.

%% @doc The first start fails if the name is taken. A restart succeeds without an actor, and its data is
%% then a new subject whose messages are discarded.
-spec start_link(child(), NewSubject :: fun(() -> term())) -> {ok, {started, pid(), term()}} | {error, term()}.
start_link(Child, NewSubject) ->
    case proc_lib:start_link(?MODULE, init, [self(), Child, NewSubject]) of
        {done, Result} -> Result;
        {error, Reason} -> {error, {init_exited, {abnormal, Reason}}}
    end.

-spec init(pid(), child(), fun(() -> term())) -> ok.
init(Parent, #child{has_run = HasRun} = Child, NewSubject) ->
    process_flag(trap_exit, true),
    IsRestart = atomics:get(HasRun, 1) =:= 1,
    case attempt(Child) of
        {running, Actor, Relay, Data} ->
            atomics:put(HasRun, 1, 1),
            proc_lib:init_ack({done, {ok, {started, self(), Data}}}),
            run(Parent, Actor, Relay, Child);
        {taken, _} when IsRestart ->
            proc_lib:init_ack({done, {ok, {started, self(), NewSubject()}}}),
            stand_by(Parent, Child);
        {_, Error} ->
            unlink(Parent),
            proc_lib:init_ack({done, {error, Error}})
    end.

attempt(#child{start = Start, holder = Holder}) ->
    case {Start(), Holder()} of
        {{ok, {started, Actor, Data}}, {ok, Pid}} -> {running, Actor, remora_relay:adopt(Pid, Actor), Data};
        {{ok, {started, Actor, Data}}, {error, _}} -> {running, Actor, none, Data};
        {{error, Error}, {ok, _}} -> {taken, Error};
        {{error, Error}, {error, _}} -> {failed, Error}
    end.

%% An adopted relay signals only when it is ended from outside, which is how every policy removes a loser.
run(Parent, Actor, Relay, Child) ->
    receive
        {'EXIT', Actor, Reason} -> exit_quietly(Reason);
        {'EXIT', Parent, Reason} ->
            ok = stop_actor(Actor, Reason),
            exit_quietly(Reason);
        {'EXIT', Relay, Reason} ->
            exit(Actor, case Reason of killed -> kill; _ -> Reason end),
            await_loser(Parent, Actor, Child);
        {'EXIT', _FailedAttempt, _} -> run(Parent, Actor, Relay, Child);
        Message ->
            Actor ! Message, % Tools send system messages to the pid that the supervisor lists.
            run(Parent, Actor, Relay, Child)
    end.

%% A loser that traps exits may take its time to hand over its state.
await_loser(Parent, Actor, Child) ->
    receive
        {'EXIT', Actor, _} -> stand_by(Parent, Child);
        {'EXIT', Parent, Reason} ->
            ok = stop_actor(Actor, Reason),
            exit_quietly(Reason)
    end.

stand_by(Parent, #child{holder = Holder} = Child) ->
    receive
        {'EXIT', Parent, Reason} -> exit_quietly(Reason);
        _Other -> stand_by(Parent, Child)
    after ?LOOK_MS ->
        case Holder() =:= {error, free} andalso attempt(Child) of
            {running, Actor, Relay, _} -> run(Parent, Actor, Relay, Child);
            {failed, Error} -> exit_quietly(Error);
            _StillTaken -> stand_by(Parent, Child)
        end
    end.

%% After its shutdown time the supervisor kills this process, and the actor must not survive that.
stop_actor(Actor, Reason) ->
    Self = self(),
    _ = spawn(fun() ->
                  Monitor = monitor(process, Self),
                  receive {'DOWN', Monitor, process, Self, _} -> exit(Actor, kill) end
              end),
    exit(Actor, Reason),
    receive {'EXIT', Actor, _} -> ok end.

%% The actor and the supervisor report a crash already, so proc_lib must not see it.
exit_quietly(Reason) ->
    process_flag(trap_exit, false),
    exit(self(), Reason),
    ok.
