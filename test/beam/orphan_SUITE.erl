%% orphan_SUITE: both sources of the process list lead to the same orphans. macOS has only `ps'.
-module(orphan_SUITE).
-include_lib("stdlib/include/assert.hrl").
-export([all/0, only_the_orphan_is_found/1]).

-spec all() -> [atom()].
all() -> [only_the_orphan_is_found].

%% A shell stands in for the companion. It takes the first argument, `run', as its script.
-spec only_the_orphan_is_found(list()) -> term().
only_the_orphan_is_found(Config) ->
    Directory = proplists:get_value(priv_dir, Config),
    Program = filename:join(Directory, "with a space"),
    ok = file:make_symlink("/bin/sh", Program),
    ok = file:write_file(filename:join(Directory, "run"), "echo $$; read line <&3"),
    Node = list_to_atom("orphan" ++ os:getpid() ++ "@host"),
    Start = fun(Script) ->
        Arguments = ["-c", "exec 3<&0; " ++ Script, Program | remora_orphan:identifying_arguments(Node)],
        Port = open_port({spawn_executable, "/bin/sh"}, [{args, Arguments}, {cd, Directory}, {line, 80}]),
        receive {Port, {data, {eol, Number}}} -> list_to_integer(Number) end
    end,
    Child = Start("\"$0\" \"$@\"; exit"),
    Orphan = Start("\"$0\" \"$@\" &"),
    Find = fun(Source) -> remora_orphan:find(Node, remora_os:list_processes(Source)) end,
    remora_ct:wait_until(fun() -> Find(proc) =:= [Orphan] end, 30_000),
    ?assertEqual([Orphan], Find(ps)),
    ?assert(remora_orphan:kill(Node)),
    ?assertEqual([true, false], [remora_ct:alive(#{os_pid => Number}) || Number <- [Child, Orphan]]).
