defmodule Shop.MixProject do
  use Mix.Project

  def project, do: [app: :shop, version: "1.0.0", deps: [{:remora, "~> 0.2", hex: :remora_beam}]]
  def application, do: [mod: {Shop, []}]
end
