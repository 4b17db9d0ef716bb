#!/bin/sh
# user.sh: the first hour of a user, on a machine that run.sh has made. New projects of Gleam, mix and rebar3 get remora as they
# get every package, start a companion, and do so again as releases. Ends with `N passed, N failed`.
set -u
dir=/tmp
version=$(/src/cnode/package/version.sh)
server=http://localhost:8000
. /src/test/support/checks.sh
cp -R /src/test/package/*/ "$HOME"
# Hex selects a prerelease only for a requirement that names one.
case $version in *-dev) sed -i "/remora_beam/s/~> [0-9.]*/~> $version/" "$HOME/mix/mix.exs" "$HOME/rebar3/rebar.config" ;; esac

ends() { # CODE TEXT COMMAND...; the limit is for what hangs
  wanted=$1
  text=$2
  shift 2
  timeout 600 "$@" >"$dir/said" 2>&1 </dev/null
  code=$?
  cat "$dir/said"
  [ "$code" = "$wanted" ] && grep -qF "$text" "$dir/said"
}
works() { ends 0 "every node finds the printer" "$@"; }

has_no_compiler() { for name in cc gcc c++ g++ clang make cmake; do ! command -v $name || return 1; done; }

# It has the programs of a release, too.
has_a_registry() {
  mkdir -p "$HOME/registry/tarballs" && cd "$HOME/registry" && cp /packages/remora_beam-*.tar tarballs && cp /packages/*.gz . &&
    openssl genrsa -traditional -out ../key.pem && mix hex.registry build . --name=hexpm --private-key=../key.pem || return 1
  erl -noinput -s inets -eval '{ok, _} = inets:start(httpd, [{port, 8000}, {bind_address, "localhost"}, {server_name, "localhost"},
    {server_root, "."}, {document_root, "."}]), file:write_file("serves", "")' >"$dir/registry" 2>&1 &
  wait_for test -e serves && mix hex.repo set hexpm --url "$server" --public-key public_key &&
    echo "{hex, [{repos, replace, [#{name => <<\"hexpm\">>, repo_url => <<\"$server\">>, repo_public_key => <<\"$(cat public_key)\">>}]}]}." \
      >>"$HOME/rebar3/rebar.config"
}

# ---- Erlang and Elixir ----------------------------------------------------------------------------------------------

rebar3_release() (
  cd "$HOME/rebar3" && HEX_CDN=$server rebar3 tar && mkdir ../rebar3.release && cd ../rebar3.release &&
    tar -xzf ../rebar3/_build/default/rel/shop/shop-1.tar.gz && rm -r ../rebar3 && works bin/shop foreground
)
mix_run() (cd "$HOME/mix" && mix deps.get && works elixir --name mix@127.0.0.1 -S mix run)
mix_install() (
  cd "$HOME/mix" && rm deps/remora/priv/remora && ends 1 REMORA_PROGRAMS mix remora.install &&
    ends 0 "is remora $version" mix remora.install "$server" && mix_run
)
mix_release() (
  cd "$HOME/mix" && MIX_ENV=prod mix release --path ../mix.release && cd .. && rm -r mix && works mix.release/bin/shop start
)

# ---- Gleam ----------------------------------------------------------------------------------------------------------

# Gleam unpacks the package itself, from where it keeps what it has fetched. The code is the first example of entities.md.
# On a VM without a name it runs standalone.
named="ERL_FLAGS=-name hello@127.0.0.1"
visits() { ends 0 "ann has visited 1 " "$@"; }
has_fetched() { # PACKAGE
  tarball=/packages/$1-$version.tar
  checksum=$(sha256sum <"$tarball" | cut -c -64 | tr a-f A-F)
  for name in "$1-$version" "$checksum"; do install -D "$tarball" "$HOME/.cache/gleam/hex/hexpm/packages/$name.tar"; done
  sed -i "/name = \"$1\"/ { s/@version@/$version/; s/@checksum@/$checksum/; }" manifest.toml
}
gleam_run() (
  cp -R /src/libraries/* "$HOME"
  cd "$HOME/gleam" && mkdir src && has_fetched remora && has_fetched remora_durable &&
    sed '1,/^```gleam$/d; /^```$/,$d; s/with_cluster_size(3)/with_cluster_size(1)/; s/sleep_forever()/sleep(0)/' /src/erl/doc/entities.md >src/hello.gleam && visits gleam run && ! grep -i warning "$dir/said" &&
    visits env "$named" gleam run && ! grep -iE 'warning|standalone' "$dir/said"
)
gleam_durable() (
  cd "$HOME/gleam" && cp /src/erl/examples/auction/src/auction.gleam src && ends 0 "sold to ben" gleam run -m auction &&
    [ -s build/packages/remora_durable/priv/schema/1.sql ]
)
gleam_without_a_node() (
  cd "$HOME/gleam" && sed 's/|> remora.allow_standalone//' src/hello.gleam >src/alone.gleam && ends 1 "call cluster.start_node" gleam run -m alone
)
gleam_install() (
  cd "$HOME/gleam" && rm build/packages/remora/priv/remora && ends 1 remora/install env "$named" gleam run &&
    ends 0 "is remora $version" gleam run -m remora/install "$server" && visits env "$named" gleam run
)
gleam_shipment() (
  cd "$HOME/gleam" && cp /src/erl/examples/hello/src/hello.gleam src && gleam export erlang-shipment &&
    cp -R build/erlang-shipment/* /app && cd .. && rm -r gleam && [ "$(/app/remora/priv/remora --version)" = "$version" ]
)

# The command of an example starts that shipment. It is ready for who has the cookie, which no list of processes shows.
starts_the_shipment() ( # FILE
  export REMORA_COOKIE=not-for-ps POD_IP=127.0.0.1 NODE=app@127.0.0.1 FLY_PRIVATE_IP=::1
  rm -f /tmp/.erlang.cookie
  timeout 600 sh -ec "$(sed -n 's/\$\$/$/g; /export HOME/,/entrypoint.sh run/p' "/src/cnode/package/$1")" >"$dir/app" 2>&1 </dev/null &
  app=$!
  trap 'kill $app; wait $app; wait_for is_gone; cat "$dir/app"' EXIT
  # An example without a secret writes a random cookie, which its own commands read from there.
  grep -q REMORA_COOKIE "/src/cnode/package/$1" || { unset REMORA_COOKIE; export HOME=/tmp; }
  wait_for grep -q "hello from app@" "$dir/app" && wait_for /app/remora/priv/remora probe &&
    grep -Eqx 'not-for-ps|[0-9a-f]{40}' /tmp/.erlang.cookie && ! grep -as 'not-for-p[s]' /proc/[0-9]*/cmdline
)
is_gone() { ! epmd -names | grep -q '^name app'; }

check "this machine has no compiler of C" has_no_compiler
check "gleam run starts a companion" gleam_run
check "remora_durable holds an auction" gleam_durable
check "a VM that is no node is told what to write" gleam_without_a_node
check "a registry has the package" has_a_registry
check "gleam run -m remora/install fetches a program that is missing" gleam_install
check "gleam export erlang-shipment has the program" gleam_shipment
for file in container/compose.yaml fly/fly.toml kubernetes/app.yaml kubernetes/lease.yaml kubernetes/voters.yaml kubernetes/sidecar.yaml; do
  check "the command of $file starts it" starts_the_shipment $file
done
check "mix run starts a companion" mix_run
check "mix remora.install fetches a program that is missing" mix_install
check "a release of mix starts a companion" mix_release
check "a release of rebar3 starts a companion" rebar3_release
finish
