%% Which records keep their discounts while a release without that field changes them. It runs on
%% every store.
-module(durable_rollback_suite).

-export([a_record_in_its_place_keeps_unknown_fields/1, a_replaced_record_inherits_nothing/1,
         steps_that_share_a_commit_replace_a_record_too/1]).

-import(remora@codec, [list/1, option/1, pair/2, dict/2, tagged/3, result/2]).
-import(durable_releases, [int/0, string/0, record/2, variants/1]).

-define(LAMP, <<"lamp">>).
-define(DESK, <<"desk">>).

%% A case has the stored value, what the old release saves, and what the new one then reads.
-spec a_record_in_its_place_keeps_unknown_fields(Store :: term()) -> term().
a_record_in_its_place_keeps_unknown_fields(Store) ->
    Places = [fun(Line) -> {direct, Line} end,
              fun(Line) -> {by_name, #{?LAMP => Line}} end,
              fun(Line) -> {deep, #{1 => {some, {ok, {7, Line}}}}} end,
              fun(Line) -> {versioned, Line} end],
    check(Store, [{Place({line, 1, 30}), [Place({line, 2}), Place({line, 3})], Place({line, 3, 30})}
                  || Place <- Places] ++ [
        {{by_name, #{?LAMP => {line, 1, 30}, ?DESK => {line, 2, 40}}},
         [{by_name, #{?LAMP => {line, 2}, ?DESK => {line, 3}, <<>> => {line, 1}}}],
         {by_name, #{?LAMP => {line, 2, 30}, ?DESK => {line, 3, 40}, <<>> => {line, 1, 0}}}},
        {{by_line, #{{line, 1, 30} => {line, 1, 40}}}, [{by_line, #{{line, 1} => {line, 2}}}],
         {by_line, #{{line, 1, 30} => {line, 2, 40}}}},
        {{direct, {item, ?LAMP, 1, 30}}, [{direct, {item, ?LAMP, 2}}],
         {direct, {item, ?LAMP, 2, 30}}},
        {{direct, {item, ?LAMP, 1, 30}}, [{direct, {item, ?DESK, 1}}],
         {direct, {item, ?DESK, 1, 30}}},
        {{by_line, #{{line, 1, 30} => {line, 1, 40}, {line, 2, 50} => {line, 1, 60}}},
         [{by_line, #{{line, 2} => {line, 1}}}], {by_line, #{{line, 2, 50} => {line, 1, 60}}}},
        {{direct, {item, ?LAMP, 1, 30}}, [{direct, {item, ?DESK, 1}}, {direct, {item, ?DESK, 2}}],
         {direct, {item, ?DESK, 2, 30}}},
        {{direct, {size, 1, 2, 30}}, [{direct, {size, 3, 4}}], {direct, {size, 3, 4, 30}}},
        {{direct, {line, 1, 30}}, [{other, {line, 1}}], {other, {line, 1, 30}}}]).

-spec a_replaced_record_inherits_nothing(Store :: term()) -> term().
a_replaced_record_inherits_nothing(Store) ->
    check(Store, [
        {{direct, {line, 1, 30}}, [{direct, {gift, 1}}], {direct, {gift, 1, 0}}},
        {{direct, {line, 1, 30}}, [{other, {line, 2}}], {other, {line, 2, 0}}},
        {{direct, {item, ?LAMP, 1, 30}}, [{direct, {item, ?DESK, 2}}],
         {direct, {item, ?DESK, 2, 0}}},
        {{by_name, #{?LAMP => {line, 1, 30}}}, [{by_name, #{?DESK => {line, 1}}}],
         {by_name, #{?DESK => {line, 1, 0}}}},
        {{listed, [{line, 1, 30}, {line, 2, 40}]}, [{listed, [{line, 3}, {line, 2}]}],
         {listed, [{line, 3, 0}, {line, 2, 40}]}}]).

-spec steps_that_share_a_commit_replace_a_record_too(Store :: term()) -> term().
steps_that_share_a_commit_replace_a_record_too(Store) ->
    Deep = fun(Option) -> {deep, #{1 => Option}} end,
    Some = fun(Line) -> Deep({some, {ok, {7, Line}}}) end,
    Gaps = [{fun(Line) -> {by_name, #{?LAMP => Line}} end, {by_name, #{}}},
            {fun(Line) -> {listed, [Line]} end, {listed, []}},
            {fun(Line) -> {direct, Line} end, {direct, {gift, 1}}},
            {fun(Line) -> {direct, Line} end, delete},
            {Some, Deep(none)},
            {Some, Deep({some, {error, 0}})}],
    check(Store, [{Place({line, 1, 30}), [Gap, Place({line, Count})], Place({line, Count, 0})}
                  || {Place, Gap} <- Gaps, Count <- [1, 2]]).

%% The changes of each case commit one by one for one key, and together for another.
check(Store, Cases) ->
    Keys = [{<<(integer_to_binary(Number))/binary, (atom_to_binary(Way))/binary>>, Way, Case}
            || {Number, Case} <- lists:enumerate(Cases), Way <- [apart, together]],
    Each = fun(Release, Run) ->
        Kind = remora@durable:new(<<"carts">>, cart(Release), remora@codec:term(),
                                  remora@codec:term()),
        Call = fun(Key, Changes) ->
            {ok, {cart, Value}} = remora@durable:call(Kind, Key, 60_000, Changes),
            Value
        end,
        durable_releases:hosting(Store, Kind, {cart, none}, fun handle/3, fun() ->
            [Run(fun(Changes) -> Call(Key, Changes) end, Way, Case) || {Key, Way, Case} <- Keys]
        end)
    end,
    Each(new, fun(Call, _, {Stored, _, _}) -> Call([Stored]) end),
    Each(old, fun(Call, together, {_, Changes, _}) -> Call(Changes);
                 (Call, apart, {_, Changes, _}) -> [Call([Change]) || Change <- Changes]
              end),
    Each(new, fun(Call, Way, {_, _, Expected} = Case) ->
                  Found = Call([]),
                  Found =:= Expected orelse error({Way, Case, Found})
              end).

handle(Cart, Changes, _) ->
    lists:foldl(fun(delete, Step) -> remora@durable:delete(Step);
                   (Value, Step) -> remora@durable:save(Step, {cart, Value})
                end, remora@durable:reply(Cart), Changes).

cart(Release) ->
    Added = [{discount, 0, int()} || Release =:= new],
    Line = variants([{line, [{count, int()} | Added]},
                     {gift, [{count, int()} | Added]},
                     {size, [{width, int()}, {height, int()} | Added]},
                     {item, [{name, string()}, {count, int()} | Added]}]),
    Places = [{direct, Line}, {other, Line}, {listed, list(Line)},
              {by_name, dict(string(), Line)}, {by_line, dict(Line, Line)},
              {deep, dict(int(), option(result(pair(int(), Line), int())))},
              {versioned, tagged(<<"line">>, 1, Line)}],
    record(cart, [{contents, variants([{Name, [{it, Codec}]} || {Name, Codec} <- Places])}]).
