%%% @doc Says why the system could not start a program. The emulator does not pass on the error of
%%% exec, so the file itself has to show it.
%%% @private
-module(remora_loader).

-export([why_not_started/1]).

-define(PT_INTERP, 3).

-spec why_not_started(file:filename()) -> unicode:chardata().
why_not_started(Path) ->
    case [Loader || Loader <- loaders(file:read_file(Path)), not filelib:is_regular(Loader)] of
        [Missing | _] ->
            ["it needs the loader ", remora_text:text(Missing), ", which this system lacks, so it "
             "was built for another C library or processor"];
        [] ->
            "it is no program for this system and processor, or its file system forbids running it"
    end.

%% remora is built only for 64-bit, little-endian processors.
-spec loaders({ok, binary()} | {error, term()}) -> [binary()].
loaders({ok, <<"\dELF", 2, 1, _:26/binary, Table:64/little, _:16/binary, Count:16/little,
               _/binary>> = Elf}) when Table + 56 * Count =< byte_size(Elf) ->
    [binary:part(Elf, Offset, Size - 1)
     || <<Type:32/little, _:32, Offset:64/little, _:128, Size:64/little, _:128>>
            <= binary:part(Elf, Table, 56 * Count),
        Type =:= ?PT_INTERP, Size > 0, Offset + Size =< byte_size(Elf)];
loaders(_) ->
    [].
