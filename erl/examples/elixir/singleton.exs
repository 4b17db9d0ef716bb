# One process for the whole cluster. Every node has the same child in its supervisor.

defmodule Billing do
  use GenServer

  # remora appends `held`, which has the fencing token and the previous instance's state.
  def start_link(sum, held), do: GenServer.start_link(__MODULE__, {sum, held})

  @impl true
  def init({sum, held}) do
    case held.handed_over do
      {:ok, former} -> {:ok, former}
      :none -> {:ok, sum}
    end
  end

  @impl true
  def handle_call({:add, n}, _from, sum), do: {:reply, sum + n, sum + n}
  # For the handover. The process stops with this answer, so no later change is lost.
  def handle_call(:sum, _from, sum), do: {:stop, :normal, sum, sum}
end

children = [
  # The number of your nodes. It is 1 here, so that the example runs alone.
  :remora.child_spec(%{election: %{cluster_size: 1}}),
  # Before: {Highlander, {Billing, 40}}
  :remora_singleton.child_spec(:billing, {Billing, :start_link, [40]}, %{mailbox: :queue, handover: &GenServer.call(&1, :sum)})
]

{:ok, _} = Supervisor.start_link(children, strategy: :rest_for_one)

# From any node. It waits while no node runs it.
{:ok, sum} = :remora_singleton.call(:billing, {:add, 2}, 30_000)
IO.puts("billing has #{sum}")
