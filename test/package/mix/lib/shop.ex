# Starts a companion, uses it, and ends its VM.
defmodule Shop do
  def start(_, _) do
    {:ok, _} = Supervisor.start_link([:remora.child_spec()], strategy: :rest_for_one)
    :ok = :remora_registry.register("printer", self())
    IO.puts("every node finds the printer")
    System.halt()
  end
end
