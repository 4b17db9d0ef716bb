#!/bin/sh
# package.sh FOLDER PROGRAM...: makes the Hex packages in FOLDER, from this checkout and static programs, which are called
# as PLATFORM in remora_install.erl. The first one is inside; the others are listed with their SHA-256, for remora/install.
#
# There are two packages of the same modules: `remora' for Gleam, and `remora_beam' for Erlang and Elixir, whose tools
# cannot build the Gleam packages that the first one needs. `remora_durable' is a third, for Gleam.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
erl=$root/erl
out=$1
shift
version=$("$root/cnode/package/version.sh")
rm -rf "$out"
mkdir -p "$out/remora/src" "$out/remora_beam/src" "$out/remora_beam/lib"

for program in "$@"; do
  name=remora-$version-$(basename "$program").gz
  gzip -9 -n -c "$program" >"$out/$name"
  (cd "$out" && sha256sum "$name") >>"$out/programs.sha256"
done

cp -R "$erl"/src/* "$erl/gleam.toml" "$out/remora/src/"
mv "$out/remora/src/gleam.toml" "$out/remora"
cp -R "$erl"/src/*/ "$out/remora_beam/src"
rm -r "$out/remora_beam/src/ffi" "$out/remora_beam/src/remora" # These serve only Gleam,
rm "$out"/remora_beam/src/*/*_ffi.erl                         # as do the bindings of the libraries.
cp -R "$erl/erlang" "$erl/mix.exs" "$root/cnode/package/rebar.config" "$out/remora_beam"
cp -R "$erl/lib/mix" "$out/remora_beam/lib"
cp "$erl/remora.app.src" "$out/remora_beam/src"
for name in remora remora_beam; do
  cp "$root/LICENSE" "$out/$name"
  "$root/cnode/package/pages.sh" "$out/$name"
  mkdir "$out/$name/priv"
  install -m 755 "$1" "$out/$name/priv/remora"
  cp -R "$root/priv/lease" "$out/$name/priv"
  cp "$out/programs.sha256" "$out/$name/priv"
  "$root/cnode/package/sbom.sh" >"$out/$name/priv/remora.spdx"
  "$root/cnode/package/hex.escript" "$erl/remora.app.src" "$out/$name" "$out/$name-$version.tar"
done

durable=$out/remora_durable
mkdir "$durable"
cp -R "$erl/durable/src" "$erl/durable/priv" "$erl/durable/README.md" "$root/LICENSE" "$durable"
# It calls private functions of remora, which the next release may change.
sed "s/^remora = .*/remora = \"== $version\"/" "$erl/durable/gleam.toml" >"$durable/gleam.toml"
"$root/cnode/package/hex.escript" "$erl/remora.app.src" "$durable" "$durable-$version.tar"
