-define(HIBERNATE_MS, 5_000). % A server that has held a long queue then returns its memory.
-define(STALLED_MS, 5_000). % Senders wait at a full queue until it has not moved for this long.
-define(ENDLESS_MS, 500). % A process that is busy for longer may never become idle by itself.
%% In each period, the log has the details of so many failures of one sort.
-define(LOG_PERIOD_MS, 10_000).
-define(LOGGED_KEYS_MAX, 20).

%% What all processes of one kind of entities share on a VM. remora_entity_kind creates it.
-record(kind, {
    id :: remora_entity_kind:id(),
    options :: remora_entity_kind:options(),
    supervisor :: pid(),
    %% It has the senders, the owners, the local shards and the host.
    table :: ets:table(),
    %% It has a row {Pid, Shard, Role} for each process that must not outlive its shard's lease.
    %% The role is `server', `parent', {entity, Key, Parent}, or `ending' for the rest of a tree.
    processes :: ets:table(),
    heir :: pid(),
    %% It has the end of each shard's lease, on remora_lease_clock.
    leases :: atomics:atomics_ref(),
    %% These have a number for each shard.
    counts :: #{remora_entity_kind:counted() => atomics:atomics_ref()}
}).

%% A message on its way to an entity. VMs send this record to each other, so its fields cannot
%% change.
-record(letter, {
    %% It grows with each letter of a VM, and so orders those of one sender.
    id :: integer(),
    key :: term(),
    body :: {message, term()} | whereis | locate | lookup | stop
          | {list, remora_entity_listing:request()},
    is_from_entity :: boolean()
}).

%% A letter that has reached the owner of its key.
-record(entry, {
    ref :: remora_entity_inbox:ref(),
    %% It grows with each arrival.
    number :: pos_integer(),
    body :: term(),
    %% A message for a Gleam subject is decoded once, however often it returns to the queue.
    decoded = none :: {ok, term()} | {error, Why :: binary()} | none,
    is_from_entity :: boolean(),
    arrived_at :: integer(),
    %% Its sender has stopped, so no later message can overtake it.
    is_released = false :: boolean(),
    %% A call through a `via' name has an unknown deadline. A `kept' message cannot go back to
    %% its sender, which has left.
    mode :: {call, remora_time:deadline() | unknown} | send | kept
}).
