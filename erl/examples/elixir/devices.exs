# Names and groups of a native scope, which every node with remora finds.

children = [:remora.child_spec(%{})]
{:ok, _} = Supervisor.start_link(children, strategy: :rest_for_one)

# Before: :syn.add_node_to_scopes([:devices])
:ok = :remora_scope.start(:devices)

# The subscriber receives the changes of all nodes.
{:ok, changes} = :remora_scope.subscribe(:devices, {:prefix, "sensor/"})

sensor = fn room ->
  {:ok, pid} = Agent.start(fn -> 20 end)
  {pid, %{room: room}}
end

{one, metadata} = sensor.("kitchen")
:ok = :remora_scope.register(:devices, "sensor/1", one, metadata)
{:ok, ^one, %{room: room}} = :remora_scope.lookup(:devices, "sensor/1")
IO.puts("sensor/1 is in the #{room}")

# A name has one holder.
{other, metadata} = sensor.("hall")
{:error, {:taken, ^one}} = :remora_scope.register(:devices, "sensor/1", other, metadata)
:ok = :remora_scope.register(:devices, "sensor/2", other, metadata)

:ok = :remora_scope.join(:devices, "rooms", one)
:ok = :remora_scope.join(:devices, "rooms", other)
{:ok, %{names: names, members: members}} = :remora_scope.count(:devices)
IO.puts("#{names} names, #{members} members")

Agent.stop(one)

receive do
  {:remora_scope, ^changes, {:unregistered, key, ^one, reason}} -> IO.puts("#{key} has gone: it #{reason}")
end
