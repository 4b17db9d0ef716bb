%%% @doc Finds the changes of this VM's `global' names, which OTP reports to nobody. It runs in
%%% remora_gateway.
%%%
%%% The name server says which names may have changed. That is only a hint: what is reported is the
%%% difference between `global' and a copy. Reads do not use the copy, so hints that nobody waits
%%% for are gathered.
%%% @private
-module(remora_global_watch).

-export([start/0, handle/2, compare/2, all/1]).
%% The name server calls this one.
-export([note/1]).

-export_type([watch/0]).

-type hint() :: {name, term()} | {pid, pid()} | all.
-type change() :: {Name :: term(), pid() | undefined}.
-record(watch, {
    names :: ets:table(),   % {Name, Pid}
    holders :: ets:table(), % {Pid, Name}
    hints = #{} :: #{hint() => []}
}).
-opaque watch() :: #watch{}.

-define(GATHER_MS, 200).

%% @doc The caller passes each message `{remora_global_watch, Event}' to handle/2, and the event
%% `check' from time to time.
-spec start() -> watch().
start() ->
    #watch{names = ets:new(names, [set, private]), holders = ets:new(holders, [bag, private])}.

%% @doc It runs in the name server, after that has handled a message.
-spec note(remora_global:event()) -> ok.
note({handled, {write, Name, _Successor}}) -> hint({name, Name});
note({handled, {exited, Pid}}) -> hint({pid, Pid});
note({handled, {Join, _, _}}) when Join =:= own_join; Join =:= other_join -> hint(all);
note(_Event) -> ok.

hint(Hint) ->
    _ = [Gateway ! {?MODULE, Hint} || Gateway <- [whereis(remora_gateway)], is_pid(Gateway)],
    ok.

-spec handle(hint() | gathered | check, watch()) -> {[change()], watch()}.
%% Hints are missed while the debug function is not installed, so every name is compared.
handle(check, Watch) ->
    compare(names_of(all, Watch), Watch);
handle(gathered, #watch{hints = Hints} = Watch) ->
    Names = lists:flatmap(fun(Hint) -> names_of(Hint, Watch) end, maps:keys(Hints)),
    compare(Names, Watch#watch{hints = #{}});
handle(Hint, #watch{hints = Hints} = Watch) ->
    case Hint =/= all andalso is_awaited(Hint, Watch) of
        true ->
            compare(names_of(Hint, Watch), Watch);
        false ->
            _ = [erlang:send_after(?GATHER_MS, self(), {?MODULE, gathered}) || Hints =:= #{}],
            {[], Watch#watch{hints = Hints#{Hint => []}}}
    end.

is_awaited(Hint, Watch) ->
    Topics = [names | [{name, Name} || Name <- names_of(Hint, Watch)]],
    lists:any(fun remora_subscriptions:is_any/1, Topics).

names_of({name, Name}, _Watch) -> [Name];
names_of({pid, Pid}, #watch{holders = Holders}) -> [Name || {_, Name} <- ets:lookup(Holders, Pid)];
names_of(all, #watch{names = Names}) ->
    global:registered_names() ++ ets:select(Names, [{{'$1', '_'}, [], ['$1']}]).

%% @doc Brings the copy of these names up to date.
-spec compare([term()], watch()) -> {[change()], watch()}.
compare(Which, Watch) ->
    {lists:flatmap(fun(Name) -> update(Name, global:whereis_name(Name), Watch) end, Which), Watch}.

update(Name, Now, #watch{names = Names, holders = Holders}) ->
    case {ets:lookup(Names, Name), Now} of
        {[{_, Now}], _} -> [];
        {[], undefined} -> [];
        {Before, _} ->
            _ = [ets:delete_object(Holders, {Pid, Name}) || {_, Pid} <- Before],
            true = case Now of
                       undefined -> ets:delete(Names, Name);
                       _ -> ets:insert(Names, {Name, Now}) andalso ets:insert(Holders, {Now, Name})
                   end,
            [{Name, Now}]
    end.

%% @doc Every name, for a companion that has none.
-spec all(watch()) -> {[change()], watch()}.
all(#watch{names = Names} = Watch) ->
    _ = compare(names_of(all, Watch), Watch),
    {ets:tab2list(Names), Watch}.
