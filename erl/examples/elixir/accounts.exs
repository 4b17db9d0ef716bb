# One process for each account, anywhere in the cluster. Every node has the same child in its supervisor.

defmodule Account do
  use GenServer

  # remora appends the key and the fencing token. The name is optional.
  def start_link(key, _token), do: GenServer.start_link(__MODULE__, 0, name: via(key))

  def via(key), do: {:via, :remora_entity, {:accounts, key}}

  @impl true
  def init(balance), do: {:ok, balance}

  @impl true
  def handle_call({:deposit, n}, _from, balance), do: {:reply, balance + n, balance + n}

  @impl true
  def handle_cast({:deposit, n}, balance), do: {:noreply, balance + n}
end

children = [
  # The number of your nodes. It is 1 here, so that the example runs alone.
  {:remora, %{election: %{cluster_size: 1}}},
  {:remora_entity, name: :accounts, start: {Account, :start_link, []}, mailbox: :queue, idle_timeout: 120_000}
]

{:ok, _} = Supervisor.start_link(children, strategy: :rest_for_one)

# From any node. It waits while the account moves, and an error says whether the request may have been handled.
{:ok, 40} = :remora_entity.call(:accounts, "ann", {:deposit, 40}, 30_000)
{:ok, ben} = :remora_entity.call(:accounts, "ben", {:deposit, 7}, 30_000)

# Code that uses via names works too.
GenServer.cast(Account.via("ann"), {:deposit, 1})
ann = GenServer.call(Account.via("ann"), {:deposit, 1})
IO.puts("ann has #{ann}, and ben has #{ben}")
