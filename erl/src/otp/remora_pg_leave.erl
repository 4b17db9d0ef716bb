%%% @doc Leaves a group of this VM's `pg', without ever announcing a leave twice.
%%%
%%% OTP 29 checks the membership in the caller. If the member exits before the scope gets the
%%% request, other nodes hear of two leaves. That crashes the `pg' of OTP 27, and makes an empty
%%% group on OTP 29. So the check and the leave run as one step in the scope's own process.
%%% @private
-module(remora_pg_leave).

-export([leave/3]).

-define(PUBLISHER, data_publisher). % From OTP 29 on, a scope is a gen_server of this module.

-dialyzer({no_improper_lists, leave_in_scope/4}).

%% @doc Like pg:leave/3, it raises an exception if the scope does not run.
-spec leave(Scope :: atom(), Group :: term(), [pid()]) -> ok | not_joined.
leave(Scope, Group, Pids) ->
    case remora_otp:is_known() andalso erlang:function_exported(?PUBLISHER, handle_call, 3) of
        true -> leave_in_scope(?PUBLISHER, Scope, Group, Pids);
        false -> pg:leave(Scope, Group, Pids)
    end.

leave_in_scope(Module, Scope, Group, Pids) ->
    Tag = make_ref(),
    Caller = self(),
    Leave = fun(State) ->
                    Members = Pids -- (Pids -- pg:get_local_members(Scope, Group)),
                    {reply, Answer, Next} = remove(Module, Group, Members, {Caller, Tag}, State),
                    Caller ! {Tag, Answer},
                    Next
            end,
    %% sys:replace_state/3 would copy all groups into its reply, so that goes to no alias.
    Scope ! {system, {Caller, [alias | make_ref()]}, {replace_state, Leave}},
    {ok, _} = sys:statistics(Scope, get, infinity),
    receive
        {Tag, Result} -> Result
    after 0 ->
        pg:leave(Scope, Group, Pids) % A patch has changed the internals, and `sys' kept the state.
    end.

remove(_Module, _Group, [], _From, State) ->
    {reply, not_joined, State};
remove(Module, Group, Members, From, State) ->
    Module:handle_call({update, [{Group, [], Members}]}, From, State).
