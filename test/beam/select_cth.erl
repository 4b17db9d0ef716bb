%% select_cth: a Common Test hook that selects which cases of a suite run.
%%
%%   REMORA_TIER=quick   the cases on the machine's OTP, except the cases and groups named in REMORA_FULL_ONLY
%%   REMORA_TIER=full    the cases that the quick tier leaves out, except the groups named in REMORA_REPEATS
%%   REMORA_TIER=repeats those groups
%%   REMORA_CASE=a b     only the cases with these names
%%
%% The hook lists the releases of the selected cases in a file, which run.sh compares with what was asked for.
-module(select_cth).
-export([init/2, post_groups/2, post_all/3]).

init(_Id, _Options) -> {ok, []}.

post_groups(Suite, Groups) ->
    check_names(Suite, Groups),
    [{Group, Properties, Selected} || {Group, Properties, Cases} <- Groups,
                                      Selected <- [[Case || Case <- Cases, is_selected(Group, Case)]], Selected =/= []].

%% Groups has been through post_groups/2.
post_all(_Suite, All, Groups) ->
    Keep = fun({group, Group}) -> lists:keymember(Group, 1, Groups);
              (Case) -> is_selected(none, Case)
           end,
    Selected = lists:filter(Keep, All),
    Releases = [[release(Entry), "\n"] || Entry <- Selected],
    ok = file:write_file(os:getenv("REMORA_CT_RESULT") ++ ".releases", Releases, [append]),
    Selected.

is_selected(Group, Case) ->
    Named = names("REMORA_CASE"),
    (Named =:= [] orelse lists:member(Case, Named)) andalso
        lists:member(os:getenv("REMORA_TIER", ""), ["", tier(Group, Case)]).

tier(Group, Case) ->
    IsNamed = lists:any(fun(Name) -> lists:member(Name, [all, Group, Case]) end, names("REMORA_FULL_ONLY")),
    IsOtherRelease = release({group, Group}) =/= erlang:system_info(otp_release),
    case {IsOtherRelease, lists:member(Group, names("REMORA_REPEATS"))} of
        {true, true} -> "repeats";
        {true, false} -> "full";
        {false, _} when IsNamed -> "full";
        {false, _} -> "quick"
    end.

release({group, Group}) -> release(atom_to_list(Group));
release("otp" ++ Releases) -> Releases;
release(_) -> erlang:system_info(otp_release).

%% A renamed case would otherwise move into the quick tier unnoticed, and an empty group would pass.
check_names(Suite, Groups) ->
    Listed = [Group || {group, Group} <- Suite:all()],
    Runs = [all | Suite:all()] ++ [Name || {Group, _, [_ | _] = Cases} <- Groups,
                                           lists:member(Group, Listed), Name <- [Group | Cases]],
    case lists:usort(Listed ++ names("REMORA_FULL_ONLY")) -- Runs of
        [] -> ok;
        Unknown ->
            io:format(standard_error, "~s does not run ~w, which all/0 or test/tiers.cmake names~n",
                      [Suite, Unknown]),
            halt(1)
    end.

names(Variable) -> [list_to_atom(Name) || Name <- string:lexemes(os:getenv(Variable, ""), " ")].
