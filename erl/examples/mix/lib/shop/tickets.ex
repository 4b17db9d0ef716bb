defmodule Shop.Tickets do
  use GenServer

  def start_link(held), do: GenServer.start_link(__MODULE__, held.token)

  @doc "Returns `{:ok, ticket}` on any node. It waits while the server moves."
  def take(timeout \\ 5000), do: :remora_singleton.call(:tickets, :take, timeout)

  # Each instance has a greater fencing token, so tickets stay unique after a failover.
  @impl true
  def init(token), do: {:ok, {token, 1}}

  @impl true
  def handle_call(:take, _from, {token, n}), do: {:reply, {token, n}, {token, n + 1}}
end
