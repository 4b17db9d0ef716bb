defmodule Shop.MixProject do
  use Mix.Project

  def project, do: [app: :shop, version: "1.0.0", deps: [{:remora, path: "../.."}]]

  def application, do: [mod: {Shop.Application, []}, extra_applications: [:logger]]
end
