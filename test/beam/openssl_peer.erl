%% openssl_peer: a TLS peer that shows whatever it is given. OTP's ssl refuses some certificates and algorithms as its own,
%% and reorders chains, so it cannot be the peer that tests those.
-module(openssl_peer).
-export([arguments/2, calls/3, is_called/2]).

-define(WAIT, 20_000).

%% NAME.pem has the peer's certificate and then its chain. The peer enforces no verification, and to read the machine's CAs
%% would take most of its CPU time.
arguments(Path, More) ->
    {ok, Pem} = file:read_file(Path ++ ".pem"),
    [_ | Chain] = public_key:pem_decode(Pem),
    ok = file:write_file(Path ++ ".chain", public_key:pem_encode(Chain)),
    ["-cert", Path ++ ".pem", "-key", Path ++ ".key", "-cipher", "DEFAULT:@SECLEVEL=0", "-no-CAfile" | More]
        ++ [Word || Chain =/= [], Word <- ["-cert_chain", Path ++ ".chain"]].

%% Whether the node on this port answers the name message with `ok'.
calls(Port, Arguments, Message) ->
    %% For s_client, -sigalgs would limit what it accepts instead of how it signs.
    AsClient = [case Word of "-sigalgs" -> "-client_sigalgs"; _ -> Word end || Word <- Arguments],
    Client = start(["s_client", "-quiet", "-connect", lists:concat(["127.0.0.1:", Port]) | AsClient]),
    try port_command(Client, [<<(byte_size(Message)):32>>, Message]) catch error:badarg -> false end,
    Answer = await(Client, "\\x00\\x03(sok)|snot_allowed", <<>>),
    stop(Client),
    Answer =:= {match, [<<"sok">>]}.

%% Whether a node that Dial sends to the peer's port says its name. Dial returns a function that waits for its end.
is_called(Arguments, Dial) ->
    Server = start(["s_server", "-naccept", "1", "-accept", "127.0.0.1:0" | Arguments]),
    {match, [Port]} = await(Server, "ACCEPT 127.0.0.1:([0-9]+)\n", <<>>),
    Finish = Dial(binary_to_integer(Port)),
    Heard = await(Server, "@127.0.0.1", <<>>),
    stop(Server),
    Finish(),
    Heard =/= exited.

start(Arguments) ->
    open_port({spawn_executable, os:find_executable("openssl")}, [{args, Arguments}, binary, exit_status, stderr_to_stdout]).

await(Port, Pattern, Output) ->
    case re:run(Output, Pattern, [{capture, all_but_first, binary}]) of
        nomatch ->
            receive
                {Port, {data, More}} -> await(Port, Pattern, <<Output/binary, More/binary>>);
                {Port, {exit_status, _}} -> exited
            after ?WAIT -> error({no_verdict, Output})
            end;
        Match -> Match
    end.

stop(Port) ->
    [os:cmd(lists:concat(["kill ", Pid])) || {os_pid, Pid} <- [erlang:port_info(Port, os_pid)]],
    ok.
