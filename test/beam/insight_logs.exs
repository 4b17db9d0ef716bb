# entity_insight_SUITE reads what this logs. SECRET is wherever Inspect or format_status hides it
# from a plain supervisor's log.
Logger.configure(level: :debug)
Logger.configure_backend(:console, metadata: :all, colors: [enabled: false])

defmodule Account do
  defstruct [:id, :api_key]
end

defimpl Inspect, for: Account do
  def inspect(account, _options), do: "#Account<#{account.id}>"
end

defmodule Server do
  use GenServer
  require Logger

  def account, do: struct(Account, id: 7, api_key: "SECRET")
  def open(key, _token \\ nil), do: GenServer.start_link(__MODULE__, key)
  def open_singleton(_password, _held), do: open(:singleton)

  def init(:refuses), do: {:stop, {:unpaid, account()}}
  def init(:raises), do: raise("no database")
  def init(_key), do: {:ok, account()}

  def handle_call(:log, _from, account), do: {:reply, Logger.info("a line of the entity"), account}
  def handle_call(:match, _from, account), do: {:reply, %{plan: _} = account, account}
end

defmodule Discreet do
  use GenServer

  def open(_key, _token), do: GenServer.start_link(__MODULE__, "SECRET")
  def init(password), do: {:ok, password}
  def handle_call(:match, _from, password), do: raise("wrong password: #{password}")
  def format_status(status), do: Map.merge(status, %{state: :hidden, reason: :hidden})
end

children = [
  :remora.child_spec(%{allow_standalone: true}),
  :remora_entity.child_spec(:accounts, {Server, :open, []}),
  :remora_entity.child_spec(:discreet, {Discreet, :open, []}),
  :remora_singleton.child_spec(:billing, {Server, :open_singleton, ["SECRET"]})
]

{:ok, supervisor} = Supervisor.start_link(children, strategy: :one_for_one)

odd_keys = [
  <<255>>,
  <<1::3>>,
  "a\nFORGED",
  [1 | 2],
  {:room, 1},
  %{a: 1},
  %{__struct__: Date},
  &Server.account/0,
  self(),
  String.duplicate("é", 500),
  {:user, Server.account()}
]

for key <- odd_keys, do: {:ok, :ok} = :remora_entity.call(:accounts, key, :log, 60_000)

for key <- [:refuses, :raises | odd_keys] do
  {:error, _} = :remora_entity.call(:accounts, key, :match, 60_000)
end

{:error, _} = :remora_entity.call(:discreet, 1, :match, 60_000)
catch_exit = fn call -> try(do: call.(), catch: (:exit, _ -> :ok)) end
catch_exit.(fn -> :remora_singleton.call(:billing, :match, 60_000) end)

# The suite has seen all lines when it closes this input.
IO.read(:line)
Supervisor.stop(supervisor)
