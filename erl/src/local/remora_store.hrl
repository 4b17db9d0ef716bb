%%% The records that the modules of erl/src/local share.

%% Stamps from here on are fencing tokens, and smaller ones are times (cnode/scope/types.hpp).
-define(FENCED, 16#8000000000000000).

%% ---- Writes, which callers ask for. The API modules spell the first two as plain tuples. ----------------------------

%% The scope and the process are checked when the write is decided.
-record(put, {
    scope :: term(),
    kind :: name | member,
    key :: term(),
    pid :: term(),
    metadata :: term(),
    how :: remora_local_entries:how()
}).

-record(drop, {
    scope :: term(),
    kind :: name | member,
    key :: term(),
    %% The store replaces `any' with the holder and stamp that it finds when the write arrives.
    holder :: any | pid() | {pid(), Stamp :: non_neg_integer()}
}).

-record(name_write, {
    action :: register | re_register | unregister,
    name :: term(),
    %% The new holder. For an unregister, it is the only process that may lose the name.
    pid :: pid() | any,
    policy :: term(),
    %% The registrations that the write may remove or replace. They are fixed when it arrives.
    meant = unbound :: [remora_global:registration()] | unbound
}).

%% ---- Changes, which the store makes to its tables -------------------------------------------------------------------

-record(entry, {
    scope :: atom(),
    kind :: name | member,
    key :: term(),
    pid :: pid(),
    metadata :: term(),
    stamp :: non_neg_integer()
}).

-record(removal, {
    scope :: atom(),
    kind :: name | member,
    key :: term(),
    pid :: pid(),
    reason :: dropped | ended | conflict
}).

%% A global name that was registered through this VM.
-record(global_name, {
    pid :: pid(),
    policy :: term()
}).
