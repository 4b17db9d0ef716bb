import Config

if config_env() == :prod do
  source =
    if System.get_env("POD_IP"),
      do: {:kubernetes, %{namespace: "default", service: "app"}},
      else: :local_epmd

  config :shop, :remora, %{
    discovery: %{sources: [source]},
    membership: %{},
    election: %{cluster_size: 3}
  }
else
  # `mix test` and `iex -S mix` have no node name, and run as a cluster of one.
  config :shop, :remora, %{allow_standalone: true, election: %{cluster_size: 1}}
end
