%% otp_cth: a Common Test hook that runs the listed cases of an OTP suite, one after the other, and says how each ended.
%%
%% Options: cases [{Name, Peers, pass | fail}], what runs: Name is the case, or {Group, Case} where a suite has it in several;
%% Peers is which of its peers are native (native/plan.hpp). plan: the file that says so to the peers. results: where a line
%% `Name pass | fail | skip Reason' goes for each case.
-module(otp_cth).
-export([init/2, post_groups/2, pre_init_per_group/4, post_end_per_group/5, pre_init_per_testcase/4,
         post_end_per_testcase/5, on_tc_fail/4, on_tc_skip/4]).

%% Of a case, by what is expected of it: many of those that fail do so by waiting.
-define(LIMIT, #{pass => {minutes, 3}, fail => {seconds, 20}}).

-record(state, {cases, plan, results, groups = [], started, done = #{}}).

init(_, #{cases := Cases, plan := Plan, results := Results}) ->
    {ok, #state{cases = Cases, plan = Plan, results = Results}}.

%% A machine of two cores, and a plan for one case at a time.
post_groups(_, Groups) -> [in_order(G) || G <- Groups].

in_order({Name, Properties, Cases}) ->
    {Name, Properties -- [parallel, shuffle], [in_order(C) || C <- Cases]};
in_order(Other) -> Other.

pre_init_per_group(_, Group, Config, State = #state{groups = Groups}) ->
    {Config, State#state{groups = [Group | Groups]}}.

post_end_per_group(_, _, _, Return, State = #state{groups = [_ | Groups]}) ->
    {Return, State#state{groups = Groups}}.

pre_init_per_testcase(_, Case, Config, State = #state{cases = Cases, plan = Plan}) ->
    Name = name(Case, State),
    case lists:keyfind(Name, 1, Cases) of
        {_, Peers, Expected} when not is_map_key(Name, State#state.done) ->
            ok = file:write_file(Plan, [Peers, "\n"]),
            number_name_server(Name),
            ct:timetrap(map_get(Expected, ?LIMIT)),
            {Config, State#state{started = erlang:monotonic_time(millisecond), done = (State#state.done)#{Name => true}}};
        _ -> {{skip, not_listed}, State}
    end.

%% This case expects the name servers to sort as their nodes do, so their pids need one number.
number_name_server(simple_resolve) ->
    [_, Number, _] = string:lexemes(pid_to_list(whereis(global_name_server)), "."),
    os:putenv("REMORA_OTP_NAME_SERVER", Number);
number_name_server(_) ->
    os:unsetenv("REMORA_OTP_NAME_SERVER").

%% In the group that is named, where the list names one.
name(Case, State = #state{groups = [Group | _]}) -> name(Case, Group, State);
name(Case, _) -> Case.

name(Case, Group, #state{cases = Cases}) ->
    case lists:keymember({Group, Case}, 1, Cases) of
        true -> {Group, Case};
        false -> Case
    end.

%% Called before a failure is known, if it is one: a later line counts.
post_end_per_testcase(_, Case, _, Return, State) ->
    case Return of
        {skip, Reason} -> say(Case, skip, Reason, State);
        {skipped, Reason} -> say(Case, skip, Reason, State);
        _ ->
            case natives(State) of
                0 -> say(Case, fail, no_native_node_took_part, State);
                _ -> say(Case, pass, "", State)
            end
    end,
    {Return, State}.

natives(#state{plan = Plan}) ->
    {ok, Text} = file:read_file(Plan),
    [_, Peers] = binary:split(Text, <<"\n">>),
    length([P || P <- binary_to_list(Peers), P =:= $n]).

on_tc_fail(_, Case, Reason, State) ->
    say(Case, fail, Reason, State),
    State.

on_tc_skip(_, _, {tc_user_skip, not_listed}, State) -> State;
on_tc_skip(_, Case, {_, Reason}, State) ->
    case is_listed(Case, State) of
        true -> say(Case, skip, Reason, State);
        false -> ok % its group was skipped, and it runs in another
    end,
    State.

is_listed({Case, Group}, State) -> name(Case, Group, State) =:= {Group, Case};
is_listed(_, _) -> true.

say({Case, Group}, Result, Reason, State) -> say(name(Case, Group, State), Result, Reason, State, State#state.results);
say(Case, Result, Reason, State) -> say(name(Case, State), Result, Reason, State, State#state.results).

say(Name, Result, Reason, #state{started = Started}, Results) ->
    Text = case Name of {Group, Case} -> [atom_to_list(Group), $/, atom_to_list(Case)]; _ -> atom_to_list(Name) end,
    Time = case Started of undefined -> 0; _ -> erlang:monotonic_time(millisecond) - Started end,
    Line = io_lib:format("~ts ~s ~b ~ts~n", [Text, Result, Time, one_line(Reason)]),
    ok = file:write_file(Results, Line, [append]).

one_line("") -> "";
one_line(Reason) -> lists:sublist(lists:flatten(io_lib:format("~0tp", [Reason])), 600).
