defmodule Shop.Application do
  use Application

  @impl true
  def start(_type, _args) do
    children = [
      {:remora, Application.fetch_env!(:shop, :remora)},
      :remora_singleton.child_spec(:tickets, {Shop.Tickets, :start_link, []}, %{mailbox: :queue})
    ]

    Supervisor.start_link(children, strategy: :rest_for_one, name: Shop.Supervisor)
  end
end
