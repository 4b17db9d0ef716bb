# For Elixir: {:remora, "~> 0.9.0-dev", hex: :remora_beam} or, in a checkout, {:remora, path: "../remora/erl"}. Nothing is fetched
# and no program is built; see doc/elixir.md.
defmodule Remora.MixProject do
  use Mix.Project

  # Beside this file in a checkout, and in src in a package.
  file = Enum.find(["remora.app.src", "src/remora.app.src"], &File.exists?(Path.join(__DIR__, &1)))
  {:ok, [{:application, :remora, app}]} = :file.consult(Path.join(__DIR__, file))
  @version to_string(app[:vsn])

  def project do
    [app: :remora, version: @version, elixir: "~> 1.14", erlc_paths: ["src", "erlang"], deps: []]
  end

  # inets and ssl are for `mix remora.install` alone, which starts them.
  def application, do: [extra_applications: [:crypto]]
end
