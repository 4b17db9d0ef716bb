%%% @doc Finds the changes of this VM's `global' names, which OTP reports to nobody. It runs in remora_gateway.
%%%
%%% A debug function in the name server (sys:install/2) says which names may have changed. That is only a hint: what is reported
%%% is the difference between `global' and a copy. Reads do not use the copy, so hints that nobody waits for are gathered.
%%% @private
-module(remora_global_watch).

-export([start/0, stop/1, handle/2, compare/2, all/1]).
%% The name server calls this one.
-export([observe/3]).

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
-define(INSTALL_MS, 1_000).

%% @doc The caller passes each message `{remora_global_watch, Event}' to handle/2, and the event `check' from time to time.
-spec start() -> watch().
start() ->
    install(),
    #watch{names = ets:new(names, [set, private]), holders = ets:new(holders, [bag, private])}.

-spec stop(watch()) -> ok.
stop(_Watch) -> ask_name_server(fun() -> sys:remove(global_name_server, {?MODULE, self()}, ?INSTALL_MS) end).

%% Somebody may have called sys:no_debug/1, and installing it twice changes nothing.
install() ->
    Function = {{?MODULE, self()}, fun ?MODULE:observe/3, {self(), none}},
    ask_name_server(fun() -> sys:install(global_name_server, Function, ?INSTALL_MS) end).

%% A name server that is late still carries it out.
ask_name_server(Ask) ->
    try Ask() catch exit:_ -> ok end.

%% @doc A message is reported with the event after it, when the name server has handled it.
-spec observe({pid(), hint() | none}, sys:system_event(), term()) -> {pid(), hint() | none} | done.
observe({Gateway, none}, {in, Message}, _Name) -> {Gateway, hint(Message)};
observe({_, none} = Unchanged, _Event, _Name) -> Unchanged;
observe({Gateway, Hint}, Event, Name) ->
    Gateway ! {?MODULE, Hint},
    case is_process_alive(Gateway) of
        true -> observe({Gateway, none}, Event, Name);
        false -> done
    end.

hint({'$gen_call', _, Request}) when element(1, Request) =:= register; element(1, Request) =:= register_ext;
                                     element(1, Request) =:= unregister -> {name, element(2, Request)};
hint({'$gen_cast', Cast}) when element(1, Cast) =:= resolved; element(1, Cast) =:= new_nodes;
                               element(1, Cast) =:= exchange_ops -> all;
hint({'DOWN', _, process, Pid, _}) when is_pid(Pid) -> {pid, Pid};
hint(_) -> none.

-spec handle(hint() | gathered | check, watch()) -> {[change()], watch()}.
%% Hints are missed while the debug function is not installed, so every name is compared.
handle(check, Watch) ->
    install(),
    compare(names_of(all, Watch), Watch);
handle(gathered, #watch{hints = Hints} = Watch) ->
    compare(lists:flatmap(fun(Hint) -> names_of(Hint, Watch) end, maps:keys(Hints)), Watch#watch{hints = #{}});
handle(Hint, #watch{hints = Hints} = Watch) ->
    case Hint =/= all andalso is_awaited(Hint, Watch) of
        true -> compare(names_of(Hint, Watch), Watch);
        false ->
            _ = map_size(Hints) =:= 0 andalso erlang:send_after(?GATHER_MS, self(), {?MODULE, gathered}),
            {[], Watch#watch{hints = Hints#{Hint => []}}}
    end.

is_awaited(Hint, Watch) ->
    Topics = [names | [{name, Name} || Name <- names_of(Hint, Watch)]],
    lists:any(fun remora_subscriptions:is_any/1, Topics).

names_of({name, Name}, _Watch) -> [Name];
names_of({pid, Pid}, #watch{holders = Holders}) -> [Name || {_, Name} <- ets:lookup(Holders, Pid)];
names_of(all, #watch{names = Names}) -> global:registered_names() ++ ets:select(Names, [{{'$1', '_'}, [], ['$1']}]).

%% @doc Brings the copy of these names up to date.
-spec compare([term()], watch()) -> {[change()], watch()}.
compare(Which, Watch) -> {lists:flatmap(fun(Name) -> update(Name, global:whereis_name(Name), Watch) end, Which), Watch}.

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
