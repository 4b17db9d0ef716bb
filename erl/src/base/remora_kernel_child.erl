%%% @doc Runs a server whose `terminate/2' is called when the VM stops, while it still has its
%%% connections. OTP stops `kernel_sup' after all other applications, and its newest children first.
%%% @private
-module(remora_kernel_child).

-export([start/3]).

%% @doc It adds one child for each net_kernel, because a later net_kernel would be stopped first.
-spec start(module(), Argument :: term(), ShutdownMs :: pos_integer()) -> ok.
start(Module, Argument, ShutdownMs) ->
    Child = #{id => {Module, Argument, whereis(net_kernel)},
              start => {gen_server, start_link, [Module, Argument, []]},
              restart => temporary, shutdown => ShutdownMs, modules => [Module]},
    try supervisor:start_child(kernel_sup, Child) of
        _ -> ok
    catch exit:{_, {gen_server, call, _}} -> ok % It has stopped already.
    end.
