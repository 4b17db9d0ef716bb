%% beam_code: takes a compiled module apart for test/otp/native, which runs it. What a BEAM file leaves to the loader is done
%% here, so that the interpreter has little to know:
%%  - labels are places in one list of instructions, and what only the emulator needs (lines, heap, types) is left out;
%%  - an operand is {x | y, N}, {f, Place}, {l, Literal} or a list of them; registers for floats are x registers, too;
%%  - a tail call is what it consists of: deallocate, then jump.
%% The result is {Module, Uniq, [{Function, Arity, Entry}], [{OldUniq, Entry}], [Instruction]} in the external format.
-module(beam_code).
-export([write/2]).

-define(FLOATS, 1000). % behind all that functions use

write(Beam, Folder) ->
    {beam_file, Module, Exports, _, _, Functions} = beam_disasm:file(Beam),
    {All, Labels} = place(lists:append([Code || {function, _, _, _, Code} <- Functions])),
    Entry = maps:from_list([{{N, A}, maps:get(E, Labels)} || {function, N, A, E, _} <- Functions]),
    Code = [resolve(I, Module, Labels, Entry) || I <- All],
    {ok, {_, Md5}} = beam_lib:md5(Beam),
    Term = {Module, Md5, [{N, A, maps:get({N, A}, Entry)} || {N, A, _} <- Exports],
            lambdas(Beam, Labels), Code},
    file:write_file(filename:join(Folder, atom_to_list(Module) ++ ".code"), term_to_binary(Term)).

%% One for each fun of the module, in the order of their index.
lambdas(Beam, Labels) ->
    case beam_lib:chunks(Beam, ["FunT"], [allow_missing_chunks]) of
        {ok, {_, [{_, <<_:32, Table/binary>>}]}} ->
            [{Uniq, maps:get(Label, Labels)} || <<_:32, _:32, Label:32, _:32, _:32, Uniq:32>> <= Table];
        {ok, {_, [{_, missing_chunk}]}} -> []
    end.

%% All instructions, and where each label stands among them.
place(Code) ->
    {All, Labels, _} = lists:foldl(fun place/2, {[], #{0 => 0}, 0}, Code),
    {lists:reverse(All), Labels}.

place({label, L}, {All, Labels, At}) -> {All, Labels#{L => At}, At};
place(Instruction, {All, Labels, At}) ->
    Parts = simple(Instruction),
    {lists:reverse(Parts, All), Labels, At + length(Parts)}.

simple({line, _}) -> [];
simple({test_heap, _, _}) -> [];
simple({init_yregs, _}) -> [];
simple({init, _}) -> [];
simple({executable_line, _, _}) -> [];
simple({debug_line, _, _, _, _, _}) -> [];
simple({recv_marker_reserve, _}) -> [];
simple({recv_marker_bind, _, _}) -> [];
simple({recv_marker_clear, _}) -> [];
simple({recv_marker_use, _}) -> [];
simple({allocate, N, _}) -> [{allocate, N}];
simple({allocate_zero, N, _}) -> [{allocate, N}];
simple({allocate_heap, N, _, _}) -> [{allocate, N}];
simple({allocate_heap_zero, N, _, _}) -> [{allocate, N}];
simple({trim, N, _}) -> [{trim, N}];
simple({call, _, F}) -> [{call, {function, F}}];
simple({call_only, _, F}) -> [{jump, {function, F}}];
simple({call_last, _, F, N}) -> [{deallocate, N}, {jump, {function, F}}];
simple({call_ext, _, {extfunc, M, F, A}}) -> [{call_ext, M, F, A}];
simple({call_ext_only, _, {extfunc, M, F, A}}) -> [{call_ext_only, M, F, A}];
simple({call_ext_last, _, {extfunc, M, F, A}, N}) -> [{deallocate, N}, {call_ext_only, M, F, A}];
simple({apply_last, A, N}) -> [{apply, A}, {deallocate, N}, return];
simple({call_fun, A}) -> [{call_fun, A, {x, A}}];
simple({call_fun2, _, A, F}) -> [{call_fun, A, F}];
simple({make_fun3, {_, _, A}, Index, _, To, Bound}) -> [{make_fun, Index, To, Bound, A}];
simple({make_fun2, {_, _, A}, Index, _, N}) ->
    [{make_fun, Index, {x, 0}, {list, [{x, I} || I <- lists:seq(0, N - 1)]}, A}];
simple({bif, Name, Fail, Arguments, To}) -> [{bif, plain(Name), Fail, {list, Arguments}, To}];
simple({gc_bif, Name, Fail, _, Arguments, To}) -> [{bif, Name, Fail, {list, Arguments}, To}];
%% A match never backtracks here, so the part of a bitstring that is left stands for the place in it.
simple({bs_start_match3, _, From, _, To}) -> [{move, From, To}];
simple({bs_start_match4, _, _, From, To}) -> [{move, From, To}];
simple({test, bs_match_string, Fail, [From, _, Prefix]}) -> [{skip_bytes, Fail, From, {literal, Prefix}}];
simple({test, bs_get_binary2, _, [From, _, {atom, all}, 8, _, To]}) -> [{move, From, To}];
simple({test, bs_get_binary2, Fail, _, [From, Size, 1, _], To}) when Size =/= {atom, all} ->
    [{take_bits, Fail, From, Size, To}];
simple({test, bs_skip_bits2, Fail, [From, Size, 1, _]}) -> [{take_bits, Fail, From, Size}];
simple({bs_get_tail, From, To, _}) -> [{move, From, To}];
simple({bs_match, Fail, From, {commands, Commands}}) -> lists:append([simple(C, Fail, From) || C <- Commands]);
simple({test, Name, Fail, Arguments}) when is_list(Arguments) -> [{test, Name, Fail, {list, Arguments}}];
simple({test, Name, Fail, From, Keys = {list, _}}) -> [{test, Name, Fail, {list, [From | element(2, Keys)]}}];
simple({test, Name, Fail, _, Arguments, To}) -> [{Name, Fail, {list, Arguments}, To}];
simple({put_map_assoc, F, From, To, _, L}) -> [{put_map_assoc, F, From, To, L}];
simple({put_map_exact, F, From, To, _, L}) -> [{put_map_exact, F, From, To, L}];
simple({fmove, From, To}) -> [{move, From, To}];
simple({fconv, From, To}) -> [{bif, float, nofail, {list, [From]}, To}];
simple(Instruction) -> [Instruction].

simple({ensure_at_least, _, _}, _, _) -> [];
simple({'=:=', _, 8, Byte}, Fail, From) -> [{skip_bytes, Fail, From, {literal, <<Byte>>}}];
simple({skip, Size}, Fail, From) -> [{take_bits, Fail, From, Size}];
simple({get_tail, _, _, To}, _, From) -> [{move, From, To}];
simple(_, _, _) -> [no_binaries].

plain(fadd) -> '+';
plain(fsub) -> '-';
plain(fmul) -> '*';
plain(fdiv) -> '/';
plain(fnegate) -> '-';
plain(Name) -> Name.

resolve(I, Module, Labels, Entry) when is_tuple(I) ->
    [Name | Operands] = tuple_to_list(I),
    list_to_tuple([Name | [operand(O, Module, Labels, Entry) || O <- Operands]]);
resolve(I, _, _, _) -> {I}.

operand({function, {Module, F, A}}, Module, _, Entry) -> {f, maps:get({F, A}, Entry)};
operand({tr, R, _}, _, _, _) -> R;
operand({f, 0}, _, _, _) -> {l, nofail};
operand({f, L}, _, Labels, _) -> {f, maps:get(L, Labels)};
operand({R, N}, _, _, _) when R =:= x; R =:= y -> {R, N};
operand({fr, N}, _, _, _) -> {x, ?FLOATS + N};
operand({T, V}, _, _, _) when T =:= atom; T =:= integer; T =:= float; T =:= literal; T =:= string -> {l, V};
operand({list, L}, M, Labels, Entry) -> [operand(O, M, Labels, Entry) || O <- L];
operand(nil, _, _, _) -> {l, []};
operand(V, _, _, _) -> {l, V}.
