# Discovery connects two nodes, and reconnects them after a lost connection.

# A node to be found, without Elixir and without remora.
args = ['-setcookie', '#{Node.get_cookie()}', '-kernel', 'logger_level', 'error']
{:ok, _, other} = :peer.start_link(%{name: :peer.random_name(), host: '127.0.0.1', args: args, connection: :standard_io})

children = [
  # Before: {Cluster.Supervisor, [[local: [strategy: Cluster.Strategy.LocalEpmd]]]}
  :remora.child_spec(%{discovery: %{sources: [:local_epmd]}})
]

{:ok, _} = Supervisor.start_link(children, strategy: :rest_for_one)

# Discovery polls by itself. refresh polls once more and waits for the result.
{:ok, found} = :remora_discovery.refresh(10_000)
IO.puts("the other node is found: #{other in found}")

:ok = :net_kernel.monitor_nodes(true)
true = Node.disconnect(other)

receive do
  {:nodedown, ^other} -> IO.puts("it is lost")
end

receive do
  {:nodeup, ^other} -> IO.puts("it is connected again")
end
