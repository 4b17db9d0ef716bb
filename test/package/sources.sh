#!/bin/sh
# sources.sh: new projects depend on remora's sources in each way that the manual names, and start a companion. run.sh tests the
# packages for Hex. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
. "$root/test/support/checks.sh"
. "$root/test/support/epmd.sh"
trap 'stop_epmd; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM

commit() ( # DIRECTORY
  cd "$1" && git init -q -b main && git add -A && git -c user.name=test -c user.email=test@localhost commit -q -m remora
)

# Each project must find the program through its dependency, and not through REMORA_BIN or the user's home.
starts_a_companion() { # COMMAND...
  HOME=$dir/home "$@" >"$dir/printed" 2>&1 </dev/null
  cat "$dir/printed"
  grep -q "${success:-every node finds the printer}" "$dir/printed"
}

# The line of a page that depends on the repository at URL, with the clone of this test in its place.
git_dependency() { # PAGE
  grep -m 1 'git.*"URL"' "$root/erl/doc/$1" | sed "s|URL|file://$dir/remora|"
}

mix_project() ( # NAME DEPENDENCY
  cp -R "$root/test/package/mix" "$dir/$1" && cd "$dir/$1" && sed -i "s|{:remora, [^}]*}|$2|" mix.exs &&
    mix deps.get && mix compile && starts_a_companion elixir --name "$1@127.0.0.1" -S mix run
)

rebar3_project() { # NAME
  cp -R "$root/test/package/rebar3" "$dir/$1" && cd "$dir/$1" && git_dependency erlang.md >rebar.config && rebar3 compile
}

rebar3_by_git() (
  rebar3_project rebar3 &&
    starts_a_companion erl -noinput -name rebar3@127.0.0.1 -pa _build/default/lib/*/ebin \
      -eval 'io:format("~p~n", [application:ensure_all_started(shop)]), halt(1).'
)

builds_no_program() (
  export REMORA_BIN="$root/priv/remora"
  rebar3_project without_program && [ -e _build/default/lib/remora/priv/remora.toml ] &&
    [ ! -e _build/default/lib/remora/priv/remora ]
)

# The code is the first example of erl/doc/entities.md.
gleam_project() ( # NAME DEPENDENCY ERL_FLAGS
  success="ann has visited 1 "
  gleam=$("$root/test/gleam/compiler.sh" --required) && "$root/test/gleam/project.sh" "$root/erl/examples/hello" "$dir/$1" &&
    cd "$dir/$1" && sed -i "s|^remora = .*|remora = { $2 }|" gleam.toml &&
    sed '1,/^```gleam$/d; /^```$/,$d; s/with_cluster_size(3)/with_cluster_size(1)/; s/sleep_forever()/sleep(0)/' "$root/erl/doc/entities.md" >src/hello.gleam &&
    "$root/test/gleam/on_otp27.sh" "$gleam" build &&
    starts_a_companion env ERL_FLAGS="$3" "$root/test/gleam/on_otp27.sh" "$gleam" run
)

# Gleam cannot use a subdirectory of a repository, so the package gets one of its own.
gleam_by_git() {
  "$root/cnode/package/package.sh" "$dir/package" "$root/priv/remora" && commit "$dir/package/remora" &&
    gleam_project gleam_git "git = \"file://$dir/package/remora\", ref = \"main\"" "-name gleam@127.0.0.1" &&
    ! grep -i standalone "$dir/printed"
}

has_priv() { [ -f "$dir/remora/erl/priv/remora.toml" ]; }

# The suites of the package are those that call it. Two need Chromium, and upgrade_SUITE builds another release.
rebar3_lists_every_suite() {
  grep -lE 'shim_ct|shimnode|remora_(sup|scope|registry|install|singleton|native|entity)' "$root"/test/beam/*_SUITE.erl | while read -r file; do
    suite=$(basename "$file" .erl)
    case $suite in dashboard_SUITE | page_SUITE | upgrade_SUITE) continue ;; esac
    grep -qw "$suite" "$root/rebar.config" || { echo "rebar.config lacks $suite"; exit 1; }
  done
}

unset REMORA_BIN
MIX_REBAR3=$(command -v rebar3)
export MIX_REBAR3
mkdir "$dir/home"
start_epmd || exit 1
"$root/test/support/copy_tree.sh" "$dir/remora" && commit "$dir/remora" || exit 1
check "a clone has priv/" has_priv
check "rebar3 ct has every suite of the package" rebar3_lists_every_suite
check "mix, by path" mix_project path "{:remora, path: \"$root/erl\"}"
check "mix, by git" mix_project git "$(git_dependency elixir.md)"
check "rebar3, by git" rebar3_by_git
check "with REMORA_BIN, the dependency has no program" builds_no_program
check "Gleam, by path" gleam_project gleam_path "path = \"$root/erl\"" ""
check "Gleam, by git" gleam_by_git
finish
