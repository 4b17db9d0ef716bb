%% What all processes of one kind of entities share on a VM. remora_entity_kind creates it.
-record(kind, {
    id :: remora_entity_kind:id(),
    options :: remora_entity_kind:options(),
    supervisor :: pid(),
    %% It has the senders, the owners, the local shards and the host.
    table :: ets:table(),
    %% It has a row {Pid, Shard, Key} for each process that must not outlive its shard's lease.
    processes :: ets:table(),
    heir :: pid(),
    %% It has the end of each shard's lease, on remora_lease_clock.
    leases :: atomics:atomics_ref()
}).

%% A message on its way to an entity. VMs send this record to each other, so it cannot change within version 1 of the protocol.
-record(letter, {
    %% It grows with each letter of a VM, and so orders those of one sender.
    id :: integer(),
    key :: term(),
    body :: {message, term()} | whereis,
    is_from_entity :: boolean()
}).
