# shown_sources.exs PAGE: each source of discovery that the tables of a page show is one that remora takes.
[page] = System.argv()

shown =
  for line <- File.stream!(page),
      [_, code] <- Regex.scan(~r/\| `(\{:\w+, .*?\}|:local_epmd)`(?:;| \|)/, line),
      do: code

# The program validates sources before backoff. With a wrong backoff it refuses every round, so no source is queried.
System.put_env(%{"KUBERNETES_SERVICE_HOST" => "127.0.0.1", "KUBERNETES_SERVICE_PORT" => "9"})
:ok = :remora_cluster.start_node("shown@127.0.0.1", Base.encode16(:crypto.strong_rand_bytes(16)))
{:ok, _} = :remora.start_link(%{log_level: :error})

refusal = fn source ->
  :remora_discovery.run_once(%{sources: [source], backoff_min: 2, backoff_max: 1})
end

{:error, {:discovery_option, :kubernetes_dns, _}} = refusal.({:kubernetes_dns, %{}})

for code <- shown do
  {source, _} = Code.eval_string(code)

  case refusal.(source) do
    {:error, {:discovery_option, :backoff_max, _}} -> :ok
    other -> raise "#{page}: #{code}: #{inspect(other)}"
  end
end

:ok = :remora.stop()
true = length(shown) > 9
