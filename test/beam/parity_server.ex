# The Elixir form of the server in entity_parity_SUITE.
defmodule ParityServer do
  use GenServer

  defdelegate init(argument), to: :entity_parity_SUITE
  defdelegate handle_cast(request, state), to: :entity_parity_SUITE
  defdelegate handle_info(message, state), to: :entity_parity_SUITE
  defdelegate handle_continue(request, state), to: :entity_parity_SUITE
  defdelegate terminate(reason, state), to: :entity_parity_SUITE

  def handle_call(:early, from, state) do
    GenServer.reply(from, :early)
    {:noreply, state}
  end

  def handle_call(request, from, state), do: :entity_parity_SUITE.handle_call(request, from, state)
end
