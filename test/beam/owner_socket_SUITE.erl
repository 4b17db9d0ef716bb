%% owner_socket_SUITE: commands find the nodes of their user, on both implementations of cnode/os.
-module(owner_socket_SUITE).
-export([all/0, init_per_suite/1, end_per_suite/1, long_name_and_removed_socket/1]).

-spec all() -> [atom()].
all() -> [long_name_and_removed_socket].

-spec init_per_suite(list()) -> list().
init_per_suite(Config) -> remora_ct:start_suite(?MODULE, Config).

-spec end_per_suite(list()) -> term().
end_per_suite(Config) -> remora_ct:stop_suite(Config).

-spec long_name_and_removed_socket(list()) -> term().
long_name_and_removed_socket(Config) ->
    Prefix = "owner" ++ os:getpid() ++ "_",
    Name = Prefix ++ lists:duplicate(150, $x) ++ "@127.0.0.1",
    Arguments = ["run", "--name", Name, "--epmd-port", integer_to_list(remora_ct:epmd_port(Config))],
    Node = remora_ct:start_program(remora_ct:remora_program(), Arguments,
                                   [{"REMORA_COOKIE", remora_ct:cookie(Config)}],
                                   filename:join(proplists:get_value(priv_dir, Config), "node.log")),
    AsOwner = fun() -> element(1, remora_ct:command(Config, ["undrain", Name])) =:= 0 end,
    try
        remora_ct:wait_until(AsOwner, 30_000),
        %% It is the only node, or one of those that the command offers.
        IsFound = fun() -> string:find(element(2, remora_ct:command(Config, ["probe"])), Name) =/= nomatch end,
        remora_ct:wait_until(IsFound, 30_000),
        %% Only the POSIX implementation has files.
        case filelib:wildcard("/tmp/remora-*/*|" ++ Prefix ++ "*") of
            [] -> ok;
            [Lock, Socket] -> remove_and_obstruct(Node, Lock, Socket)
        end,
        remora_ct:wait_until(AsOwner, 30_000)
    after
        remora_ct:kill(Node)
    end.

%% A directory in the place of its lock keeps the node from restoring the socket.
remove_and_obstruct(Node, Lock, Socket) ->
    ok = file:delete(Lock),
    ok = file:make_dir(Lock),
    ok = file:delete(Socket),
    IsLogged = fun() -> string:find(remora_ct:log_lines(Node), "cannot be opened") =/= nomatch end,
    try remora_ct:wait_until(IsLogged, 30_000)
    after file:del_dir(Lock)
    end.
