%% An entity whose state is a row in PostgreSQL.
-module(account).
-behaviour(gen_server).

-export([start_link/2, init/1, handle_call/3, handle_cast/2]).

-define(CLAIM, "INSERT INTO accounts (name, token) VALUES ($1, $2)
                ON CONFLICT (name) DO UPDATE SET token = $2, version = accounts.version + 1
                WHERE accounts.token <= $2
                RETURNING balance, version").

-define(WRITE, "UPDATE accounts SET balance = $4, version = version + 1
                WHERE name = $1 AND token = $2 AND version = $3
                RETURNING balance, version").

-record(account, {name, token, balance, version}).

start_link(Name, Token) -> gen_server:start_link(?MODULE, {Name, Token}, []).

init({Name, Token}) ->
    case database:query(?CLAIM, [Name, Token]) of
        [[Balance, Version]] -> {ok, #account{name = Name, token = Token, balance = Balance, version = Version}};
        [] -> {stop, {shutdown, replaced}}
    end.

handle_call({deposit, Amount}, _From, Account) ->
    #account{name = Name, token = Token, balance = Old, version = Seen} = Account,
    case database:query(?WRITE, [Name, Token, Seen, Old + Amount]) of
        [[Balance, Version]] -> {reply, Balance, Account#account{balance = Balance, version = Version}};
        [] -> {stop, {shutdown, replaced}, Account}
    end.

handle_cast(_Request, Account) -> {noreply, Account}.
