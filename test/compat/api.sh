#!/bin/sh
# api.sh [--write] [TREE]: compares the public API of TREE (this checkout by default) and of the program REMORA_BIN with api.txt.
# It fails if the listing is outdated, or if an entry of the last release is gone or changed without an upgrade step in the
# changelog. --write renews the listing. The private functions that the last release's remora_durable calls count too.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
is_writing=
[ "${1:-}" != --write ] || { is_writing=yes; shift; }
tree=$(realpath "${1:-$root}")
package=$tree/erl
listing=$tree/test/compat/api.txt
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
export LC_ALL=C.UTF-8

gleam=$("$root/test/gleam/compiler.sh" --required)
"$root/test/gleam/project.sh" "$package" "$dir/gleam"
# One build lists both packages. Their modules have different names.
cp -R "$package/durable/src" "$dir/gleam"
sed -i 's|^internal_modules = \[|&"remora/durable/internal/*", |' "$dir/gleam/gleam.toml"
(cd "$dir/gleam" && "$gleam" export package-interface --out ../interface.json >../gleam.log 2>&1) ||
  { cat "$dir/gleam.log"; exit 1; }
# A module is documented unless its head says otherwise.
mkdir "$dir/documented"
grep -L '^%%% @private' "$package"/src/*/*.erl "$package"/erlang/*.erl | xargs erlc +debug_info -o "$dir/documented"
erlc -o "$dir" "$root/test/compat/api_listing.erl" "$root/test/beam/json_text.erl"
program=$(realpath "${REMORA_BIN:-$root/priv/remora}")
git -C "$root" show "$last_release:test/compat/api.txt" | sort >"$dir/released"
cd "$dir"
erl -noinput -pa "$dir" -run api_listing main "$dir/interface.json" "$dir/documented" \
  "$dir/gleam/build/prod/erlang/remora/ebin" "$dir/released" "$program" >"$dir/found" ||
  { cat "$dir/found"; exit 1; }
sort -o "$dir/found" "$dir/found"

[ -z "$is_writing" ] || cp "$dir/found" "$listing"
# An optional argument serves every caller that had to give it.
sed '/^argument /{p; s/$/ REQUIRED/}' "$dir/found" | sort >"$dir/served"
comm -23 "$dir/released" "$dir/served" >"$dir/gone"
python3 -B "$root/test/compat/api_steps.py" "$tree/CHANGELOG.md" "$dir/gone" "$dir/found" >"$dir/without_step"
sed 's/^/gone or changed: /' "$dir/without_step"
sort "$listing" | diff - "$dir/found" | sed -n 's/^</no longer there:/p; s/^>/not listed:/p' | tee "$dir/outdated"
if [ -s "$dir/without_step" ]; then
  echo "FAILED  restore these entries of the last release, or give each a row under \"Upgrade steps\" in CHANGELOG.md"
  exit 1
elif [ -s "$dir/outdated" ]; then
  echo "FAILED  run \`make api\` to renew test/compat/api.txt"
  exit 1
fi
echo "The API has all $(wc -l <"$listing") listed entries, and upgrade steps for $(wc -l <"$dir/gone") of the last release."
