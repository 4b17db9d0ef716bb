%%% @doc How a singleton's handover is sent, and what a node keeps of it. It is for the turn that follows the giver's, so the news of any later turn
%%% discards it.
%%% @private
-module(remora_handover).

-export([send/3, send_time_max/0]).
-export([new/0, keep/4, turn_began/2, forget/1, take/3]).

-export_type([handover/0]).

-opaque handover() :: {Latest :: remora_election:token(), {term(), AtMs :: integer()} | none}.

-define(FRESH_MS, 10_000).
%% A small state waits in the socket of a candidate that stalls, so that one need not delay the next
%% turn. A large one arrives only while its candidate reads, and the name must not overtake it.
-define(SMALL_BYTES, 65_536).
-define(SMALL_MS, 200).
-define(LARGE_MS, 5_000).
%% By default, a candidate whose VM stalls for so long is withdrawn from the election.
-define(STRAGGLER_MS, 2_000).

%% @doc Returns when all candidates have the state, or their time is over. A full connection holds
%% its sender, so each candidate has its own.
-spec send([pid()], Giver :: remora_election:token(), term()) -> ok.
send(Candidates, Token, Term) ->
    Ms = case erlang:external_size(Term) =< ?SMALL_BYTES of
             true -> ?SMALL_MS;
             false -> ?LARGE_MS
         end,
    Ref = make_ref(),
    Caller = self(),
    Message = {handed_over, Token, Term},
    _ = [spawn(fun() -> Caller ! {Ref, has_read(Pid, Message, Ms)} end) || Pid <- Candidates],
    await_senders(Ref, length(Candidates), remora_time:deadline(Ms)).

-spec has_read(pid(), term(), Ms :: pos_integer()) -> boolean().
has_read(Candidate, Message, Ms) ->
    case gen_server:wait_response(gen_server:send_request(Candidate, Message), Ms) of
        {reply, _} -> true;
        _ -> false
    end.

-spec await_senders(reference(), non_neg_integer(), remora_time:deadline()) -> ok.
await_senders(_Ref, 0, _Deadline) ->
    ok;
await_senders(Ref, Count, Deadline) ->
    receive
        {Ref, true} ->
            await_senders(Ref, Count - 1, min(Deadline, remora_time:deadline(?STRAGGLER_MS)));
        {Ref, false} ->
            await_senders(Ref, Count - 1, Deadline)
    after remora_time:left(Deadline) -> ok
    end.

-spec send_time_max() -> Ms :: pos_integer().
send_time_max() -> ?LARGE_MS.

-spec new() -> handover().
new() -> {0, none}.

-spec keep(Giver :: remora_election:token(), term(), NowMs :: integer(), handover()) -> handover().
keep(Token, Term, Now, {Latest, _}) when Token >= Latest -> {Token, {Term, Now}};
keep(_Token, _Term, _Now, Handover) -> Handover.

%% @doc A turn of another node has begun.
-spec turn_began(remora_election:token(), handover()) -> handover().
turn_began(Token, {Latest, _}) when Token > Latest -> {Token, none};
turn_began(_Token, Handover) -> Handover.

%% @doc This node may have missed a turn.
-spec forget(handover()) -> handover().
forget({Latest, _}) -> {Latest, none}.

-spec take(Own :: remora_election:token(), NowMs :: integer(), handover()) -> {{ok, term()} | none, handover()}.
take(Token, Now, {Giver, {Term, At}}) when Giver < Token, Now - At < ?FRESH_MS -> {{ok, Term}, {Token, none}};
take(Token, _Now, {Latest, _}) -> {none, {max(Token, Latest), none}}.
