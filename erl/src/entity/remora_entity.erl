%%% @doc One process for each key, anywhere in the cluster. It starts with its first message, and moves when nodes come and go.
%%%
%%% ```
%%% init([]) -> {ok, {#{}, [remora:child_spec(#{election => #{cluster_size => 3}, discovery => #{sources => [local_epmd]}}),
%%%                         remora_entity:child_spec(accounts, {account, start_link, []}, #{})]}}.
%%%
%%% {ok, Balance} = remora_entity:call(accounts, <<"ann">>, {deposit, 10}).
%%% '''
%%%
%%% The owner of the key calls `account:start_link(Key, Token)'. Each new owner has a greater fencing token; pass it to your store,
%%% because a paused VM can run the old process for a moment when it resumes. `{via, remora_entity, {accounts, Key}}' works as a
%%% name too. The page "Entities" of the manual has the guarantees and the limits.
%%%
%%% An entity sees the joins, leaves and scope writes that the sender has made before. For that, the
%%% first message after such a write waits for the owner's node, for at most a second. A send does
%%% not make its caller wait for that.
%%%
%%% Options:
%%% <ul>
%%% <li>`shards': keys hash to this many shards (128, at most 1,024). It must be the same on all nodes.</li>
%%% <li>`idle_timeout': an entity stops when it has had no work for this many ms (`infinity').</li>
%%% <li>`buffer_size': the most messages in flight from this node to one shard (10,000).</li>
%%% <li>`shutdown': how long an entity has to finish its work in a drain, and then to exit, in ms (5,000).</li>
%%% <li>`keep': a function that lists the keys to keep running without a message.</li>
%%% <li>`mailbox': with `queue', the default, the entity gets one message at a time, and the others
%%%     outlive it. A handler that receives, counts or batches later messages needs `direct', which
%%%     puts all into its mailbox at once.</li>
%%% </ul>
-module(remora_entity).

-export([child_spec/1, child_spec/2, child_spec/3, start_link/3]).
-export([call/3, call/4, cast/3, send/3, whereis/2, status/1]).
-export([stop/2, stop/3, lookup/2, keys/3, is_retryable/1]).
-export([whereis_name/1, send/2, register_name/2, unregister_name/1]).

-export_type([name/0, key/0, start/0, options/0, error/0, status/0, cursor/0]).

-type name() :: atom() | unicode:chardata().
%% Any term of at most 1,024 bytes. Two keys are the same if they match.
-type key() :: term().
%% The function gets the key and the token after its own arguments. With `none' this node calls entities, and hosts none.
-type start() :: {module(), atom(), [term()]} | fun((key(), remora_election:token()) -> term()) | none.
-type options() :: #{shards => pos_integer(), idle_timeout => timeout(), buffer_size => pos_integer(), shutdown => timeout(),
                     keep => fun(() -> [key()]), mailbox => queue | direct, atom() => term()}.
%% After `{not_delivered, Why}' it is safe to send the message again. After `{maybe_handled, Why}' it may not be.
-type error() :: remora_entity_error:error().
%% `owners' has the number of shards by node, and `entities' counts those of this node.
-type status() :: #{shards := pos_integer(), owners := #{node() => pos_integer()}, unowned := non_neg_integer(),
                    entities := non_neg_integer(), problem := binary() | none}.
-type cursor() :: remora_entity_listing:cursor().

-define(NAME_BYTES_MAX, 64). % It is kind_bytes_max in cnode/shard/types.hpp.

%% ---- For supervisors --------------------------------------------------------------------------------------------------

%% @doc For Elixir: `{:remora_entity, name: :accounts, start: {Account, :start_link, []}}'.
-spec child_spec([{atom(), term()}] | map()) -> supervisor:child_spec().
child_spec(Keywords) when is_list(Keywords) -> child_spec(maps:from_list(Keywords));
child_spec(Given) -> child_spec(maps:get(name, Given, ""), maps:get(start, Given, missing), maps:without([name, start], Given)).

%% @equiv child_spec(Name, Start, #{})
-spec child_spec(name(), start()) -> supervisor:child_spec().
child_spec(Name, Start) -> child_spec(Name, Start, #{}).

%% @doc Put it after remora's child and after whatever the entities use, and before whatever calls them.
-spec child_spec(name(), start(), options()) -> supervisor:child_spec().
child_spec(Name, Start, Options) ->
    #{id => {?MODULE, Name}, start => {?MODULE, start_link, [Name, Start, Options]}, type => supervisor, modules => [remora_entity_sup]}.

-spec start_link(name(), start(), options()) -> {ok, pid()} | {error, {bad_option, Key :: term(), Why :: binary()} | {already_started, pid()}}.
start_link(Name, {Module, Function, Arguments}, Options) when is_atom(Module), is_atom(Function), is_list(Arguments) ->
    start_link(Name, fun(Key, Token) -> apply(Module, Function, Arguments ++ [Key, Token]) end, Options);
start_link(Name, Start, Given) ->
    case {id(Name), remora_entity_kind:check(Given#{start => Start})} of
        {Id, _} when Id =:= <<>>; byte_size(Id) > ?NAME_BYTES_MAX ->
            {error, {bad_option, name, <<"must be a text or an atom of 1 to ", (integer_to_binary(?NAME_BYTES_MAX))/binary, " bytes">>}};
        {Id, {ok, Options}} -> remora_entity_sup:start_link(Id, Options, [remora_entity_keeper, remora_entity_host]);
        {_, Error} -> Error
    end.

id(Name) ->
    case remora_text:word(Name) of
        {ok, Id} -> Id;
        error -> <<>>
    end.

%% ---- Messages ---------------------------------------------------------------------------------------------------------

%% @doc The same as {@link call/4} with remora's `call_timeout', which is 5 s by default.
-spec call(name(), key(), term()) -> {ok, Reply :: term()} | {error, error()}.
call(Name, Key, Request) -> call(Name, Key, Request, remora_state:call_timeout()).

%% @doc A `gen_server:call'. It waits while the entity starts or moves.
-spec call(name(), key(), term(), timeout()) -> {ok, Reply :: term()} | {error, error()}.
call(Name, Key, Request, Timeout) -> remora_entity_client:call_server(id(Name), Key, Request, Timeout).

%% @doc A `gen_server:cast'; see {@link send/3}.
-spec cast(name(), key(), term()) -> ok | {error, error()}.
cast(Name, Key, Request) -> send(Name, Key, {'$gen_cast', Request}).

%% @doc `ok' means that this node has the message, and keeps it until the entity has handled it. If its
%% owner is lost, or the entity cannot start for a minute, this node logs the loss. While the key's
%% queue is full, the caller waits for as long as the entity makes progress.
-spec send(name(), key(), term()) -> ok | {error, error()}.
send(Name, Key, Message) -> remora_entity_client:send(id(Name), Key, Message).

%% @doc Starts the entity if necessary. The pid is for monitors and debugging: a message to it can be lost in a move.
-spec whereis(name(), key()) -> {ok, pid()} | {error, error()}.
whereis(Name, Key) -> remora_entity_client:whereis(id(Name), Key, remora_state:call_timeout()).

%% @doc Returns the key's process if it is running, and starts nothing.
-spec lookup(name(), key()) -> {ok, pid() | undefined} | {error, error()}.
lookup(Name, Key) -> remora_entity_client:ask(id(Name), Key, lookup, remora_state:call_timeout()).

%% @doc Returns a page of the keys that run anywhere in the cluster, and the cursor of the next page.
%% A page has at most 10,000 keys. A key that runs throughout is listed exactly once.
-spec keys(name(), cursor() | first, Limit :: pos_integer()) ->
    {ok, [key()], cursor() | done} | {error, error()}.
keys(Name, Cursor, Limit) ->
    remora_entity_listing:page(id(Name), Cursor, Limit, remora_state:call_timeout()).

%% @doc The same as {@link stop/3} with remora's `call_timeout'.
-spec stop(name(), key()) -> ok | {error, error()}.
stop(Name, Key) -> stop(Name, Key, remora_state:call_timeout()).

%% @doc Stops the key's process, if there is one, once it has handled the earlier messages and given
%% its replies. Returns when it has exited. Later messages go to a new process. Inside the entity
%% it returns at once, and the stop follows the current message.
-spec stop(name(), key(), timeout()) -> ok | {error, error()}.
stop(Name, Key, Timeout) ->
    case remora_entity_shard:stop_own(id(Name), Key)
            orelse remora_entity_client:ask(id(Name), Key, stop, Timeout) of
        {error, _} = Error -> Error;
        _ -> ok
    end.

%% @doc Whether the cause may pass, so that the same request is worth another attempt. After
%% `maybe_handled', retry only a request that does no harm when it is handled twice.
-spec is_retryable(error() | {error, error()}) -> boolean().
is_retryable({error, Error}) -> is_retryable(Error);
is_retryable(Error) -> remora_entity_error:is_retryable(Error).

%% @doc The shards as this node sees them. `problem' says why they lack an owner or a leader, or why this node is refused.
-spec status(name()) -> {ok, status()} | {error, not_started}.
status(Name) ->
    case remora_entity_kind:find(id(Name)) of
        {ok, Kind} ->
            try {ok, describe(Kind)}
            catch exit:{_, {gen_server, call, _}} -> {error, not_started}
            end;
        error -> {error, not_started}
    end.

describe(Kind) ->
    Shards = remora_entity_kind:shards(Kind),
    Nodes = [Node || Shard <- Shards, {Node, Token} <- [remora_entity_kind:get({owner, Shard}, Kind, none)], is_integer(Token)],
    #{shards => length(Shards), unowned => length(Shards) - length(Nodes),
      owners => lists:foldl(fun(Node, Counts) -> Counts#{Node => maps:get(Node, Counts, 0) + 1} end, #{}, Nodes),
      entities => remora_entity_host:count_entities(Kind), problem => remora_entity_kind:get(problem, Kind, none)}.

%% ---- The callbacks of `via' names -------------------------------------------------------------------------------------

-spec whereis_name({name(), key()}) -> pid() | undefined.
whereis_name({Name, Key}) -> remora_entity_via:whereis(id(Name), Key).

%% @doc OTP's `cast' hides every failure, so it is logged too.
-spec send({name(), key()}, term()) -> ok.
send({Name, Key} = Via, Message) ->
    case send(Name, Key, Message) of
        ok -> ok;
        {error, Error} ->
            log_failed_send(Via, Error),
            exit({badarg, {Via, Message}})
    end.

%% A kind that has stopped has no reporter, and a reporter takes no key above the size limit.
log_failed_send(Via, {_, Why} = Error) when Why =:= not_started; element(1, Why) =:= key_too_large ->
    remora_log:own(warning, "a message for ~0tP failed: ~ts",
                   [remora_entity_log:visible_key(Via), 20, remora_entity_error:format(Error)]);
log_failed_send({Name, Key}, Error) ->
    remora_entity_reporter:report(id(Name), Key, {send_failed, Error, 1}).

%% @doc An entity may start with its own name. No other process can take it.
-spec register_name({name(), key()}, pid()) -> yes | no.
register_name({Name, Key}, Pid) -> remora_entity_via:register(id(Name), Key, Pid).

%% @doc It does nothing, because an entity has its name until it exits.
-spec unregister_name({name(), key()}) -> ok.
unregister_name({_Name, _Key}) -> ok.
