%%% @doc The Erlang side of the Gleam modules remora/settings and remora/log.
%%% @private
-module(remora_settings_ffi).

-export([set_allow_atom_creation/1, is_allow_atom_creation/0, put_max_new_atoms/1, get_max_new_atoms/0, set_use_crypto_ids/1,
         is_use_crypto_ids/0, put_max_message_size/1, get_max_message_size/0, log/4, with_correlation_id/2, correlation_id/0,
         generate_correlation_id/0, set_log_level/1, get_log_level/0, level_out/1, set_log_backend/1, get_log_backend/0,
         disable_logging/0, enable_logging/0]).

-define(LOG, {?MODULE, log}). % {?LOG, level | all} is off where Gleam has set it so
-define(NEW_ATOMS, 10_000). % for who allows them, and does not say how many

-type text() :: binary().
-type option(T) :: {some, T} | none.

%% ---- settings -------------------------------------------------------------------------------------------------------

-spec set_allow_atom_creation(boolean()) -> nil.
set_allow_atom_creation(true) ->
    remora_settings:max_new_atoms() =:= 0 andalso remora_settings:set_max_new_atoms(?NEW_ATOMS),
    nil(remora_settings:set_allow_atom_creation(true));
set_allow_atom_creation(false) -> nil(remora_settings:set_allow_atom_creation(false)).

-spec is_allow_atom_creation() -> boolean().
is_allow_atom_creation() -> remora_settings:is_allow_atom_creation().

-spec put_max_new_atoms(non_neg_integer()) -> nil.
put_max_new_atoms(0) -> nil(remora_settings:set_max_new_atoms(0));
put_max_new_atoms(Count) -> nil(remora_settings:set_atom_budget(Count)).

-spec get_max_new_atoms() -> non_neg_integer().
get_max_new_atoms() -> remora_settings:max_new_atoms().

%% crypto is an application that the package depends on, so it is there.
-spec set_use_crypto_ids(boolean()) -> nil.
set_use_crypto_ids(Use) -> nil(remora_settings:set_use_crypto_ids(Use)).

-spec is_use_crypto_ids() -> boolean().
is_use_crypto_ids() -> remora_settings:is_use_crypto_ids().

-spec put_max_message_size(pos_integer()) -> nil.
put_max_message_size(Bytes) -> nil(remora_settings:set_max_message_size(Bytes)).

-spec get_max_message_size() -> pos_integer().
get_max_message_size() -> remora_settings:max_message_size().

nil(ok) -> nil.

%% ---- log ------------------------------------------------------------------------------------------------------------

%% Off, as a level of a line and as the level that is shown, is Gleam's alone.
-spec log(debug | info | warn | error | off, text(), [{text(), text()}], option(text())) -> nil.
log(Level, Text, Meta, Correlation) ->
    case Level =/= off andalso is_on() of
        true -> nil(remora_log:log(level_out(Level), Text, maps:merge(maps:from_list(Meta), correlation_meta(Correlation))));
        false -> nil
    end.

correlation_meta(none) -> #{};
correlation_meta({some, Id}) -> #{correlation => Id}.

-spec with_correlation_id(text(), fun(() -> Result)) -> Result.
with_correlation_id(Id, Fun) -> remora_log:with_correlation(Id, Fun).

-spec correlation_id() -> option(text()).
correlation_id() ->
    case remora_log:correlation() of
        undefined -> none;
        Id -> {some, Id}
    end.

-spec generate_correlation_id() -> text().
generate_correlation_id() -> remora_log:generate_correlation_id().

-spec set_log_level(debug | info | warn | error | off) -> nil.
set_log_level(off) -> switch(level, off);
set_log_level(Level) ->
    switch(level, on),
    ok = logger:set_module_level(remora_log, level_out(Level)),
    nil(remora_log:set_level(level_out(Level))).

-spec get_log_level() -> debug | info | warn | error | off.
get_log_level() ->
    case persistent_term:get({?LOG, level}, on) of
        off -> off;
        on -> level_in(remora_log:level())
    end.

-spec level_out(debug | info | warn | error | off) -> debug | info | warning | error.
level_out(warn) -> warning;
level_out(off) -> error; % the companion says what ends it in any case
level_out(Level) -> Level.

level_in(warning) -> warn;
level_in(notice) -> info;
level_in(Level) -> Level.

-spec set_log_backend(console | erlang_logger) -> nil.
set_log_backend(console) -> nil(remora_log:set_backend(console));
set_log_backend(erlang_logger) -> nil(remora_log:set_backend(logger)).

-spec get_log_backend() -> console | erlang_logger.
get_log_backend() ->
    case remora_log:backend() of
        console -> console;
        logger -> erlang_logger
    end.

-spec disable_logging() -> nil.
disable_logging() -> switch(all, off).

-spec enable_logging() -> nil.
enable_logging() -> switch(all, on).

switch(What, To) -> nil(persistent_term:put({?LOG, What}, To)).

is_on() -> persistent_term:get({?LOG, level}, on) =:= on andalso persistent_term:get({?LOG, all}, on) =:= on.
