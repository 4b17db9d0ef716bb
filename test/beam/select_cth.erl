%% select_cth: a Common Test hook that selects which cases of a suite run.
%%
%%   REMORA_TIER=quick   the cases on the machine's OTP, except the cases and groups named in REMORA_FULL_ONLY
%%   REMORA_TIER=full    exactly the cases that the quick tier leaves out
%%   REMORA_CASE=a b     only the cases with these names
%%
%% If nothing is selected, the hook leaves a file for run.sh, which otherwise treats a run without cases as a failure.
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
    case lists:filter(Keep, All) of
        [] -> ok = file:write_file(os:getenv("REMORA_CT_RESULT") ++ ".empty", ""), [];
        Selected -> Selected
    end.

is_selected(Group, Case) ->
    Named = names("REMORA_CASE"),
    (Named =:= [] orelse lists:member(Case, Named)) andalso
        lists:member(os:getenv("REMORA_TIER", ""), ["", tier(Group, Case)]).

tier(Group, Case) ->
    IsNamed = lists:any(fun(Name) -> lists:member(Name, [all, Group, Case]) end, names("REMORA_FULL_ONLY")),
    case IsNamed orelse needs_another_otp(atom_to_list(Group)) of
        true -> "full";
        false -> "quick"
    end.

needs_another_otp("otp" ++ Releases) -> Releases =/= erlang:system_info(otp_release);
needs_another_otp(_) -> false.

%% A case that was renamed would otherwise move into the quick tier unnoticed.
check_names(Suite, Groups) ->
    Known = [all | [Group || {Group, _, _} <- Groups]] ++ [Function || {Function, 1} <- Suite:module_info(exports)],
    case names("REMORA_FULL_ONLY") -- Known of
        [] -> ok;
        Unknown ->
            io:format(standard_error, "test/tiers.cmake names ~w, which ~s does not have~n", [Unknown, Suite]),
            halt(1)
    end.

names(Variable) -> [list_to_atom(Name) || Name <- string:lexemes(os:getenv(Variable, ""), " ")].
