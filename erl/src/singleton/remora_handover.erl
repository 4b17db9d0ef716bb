%%% @doc What a node keeps of a singleton's handover. It is for the turn that follows the giver's, so the news of any later turn
%%% discards it.
%%% @private
-module(remora_handover).

-export([new/0, keep/4, turn_began/2, forget/1, take/3]).

-export_type([handover/0]).

-opaque handover() :: {Latest :: remora_election:token(), {term(), AtMs :: integer()} | none}.

-define(FRESH_MS, 10_000).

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
