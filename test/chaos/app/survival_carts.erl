%% Processes that are started on demand, under the names of a native scope or else of `global'.
-module(survival_carts).

-export([open/0, are_listed/0, shop/1, close/0]).

-define(SCOPE, chat). % survival_rooms has started it.
-define(KEYS, lists:seq(1, 50)).
-define(SHOP_MS, 200).

open() ->
    Carts = [spawn(timer, sleep, [infinity]) || _ <- ?KEYS],
    _ = [yes = register_cart(Key, Cart) || {Key, Cart} <- lists:zip(?KEYS, Carts)],
    persistent_term:put(?MODULE, Carts).

are_listed() -> lists:all(fun(Key) -> is_pid(find(Key)) end, ?KEYS).

%% Finds each cart or else starts it, again and again.
shop(Ms) when Ms =< 0 ->
    ok;
shop(Ms) ->
    _ = [spawn(fun() -> start_cart(Key) end) || Key <- ?KEYS, find(Key) =:= undefined],
    timer:sleep(?SHOP_MS),
    shop(Ms - ?SHOP_MS).

start_cart(Key) -> register_cart(Key, self()) =:= yes andalso timer:sleep(infinity).

%% Returns the number of carts that were killed or replaced, and ends all.
close() ->
    Found = lists:map(fun find/1, ?KEYS),
    Lost = [Cart || Cart <- persistent_term:get(?MODULE), not lists:member(Cart, Found)],
    _ = [exit(Cart, shutdown) || Cart <- Found, is_pid(Cart)],
    length(Lost).

find(Key) ->
    case chaos_app:setting(mode) of
        plain -> global:whereis_name({cart, Key});
        _ -> remora_scope:whereis_name({?SCOPE, {cart, Key}})
    end.

register_cart(Key, Cart) ->
    case chaos_app:setting(mode) of
        plain -> global:register_name({cart, Key}, Cart);
        _ -> remora_scope:register_name({?SCOPE, {cart, Key}}, Cart)
    end.
