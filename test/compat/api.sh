#!/bin/sh
# api.sh [--add] [TREE]: compares the public API of TREE (this checkout by default) and of the program REMORA_BIN with api.txt.
# It fails if an entry is gone or changed, or if a new one is not listed yet. --add lists the new ones and never removes any.
# The private functions of remora that remora_durable calls count too, because a project may update only remora.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
listing=$root/test/compat/api.txt
add=
[ "${1:-}" != --add ] || { add=yes; shift; }
package=${1:-$root}/erl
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
# A module is documented unless its head says otherwise. The listing keeps a module that becomes private, so that fails.
mkdir "$dir/documented"
grep -L '^%%% @private' "$package"/src/*/*.erl "$package"/erlang/*.erl | xargs erlc +debug_info -o "$dir/documented"
erlc -o "$dir" "$root/test/compat/api_listing.erl" "$root/test/beam/json_text.erl"
program=$(realpath "${REMORA_BIN:-$root/priv/remora}")
cd "$dir"
erl -noinput -pa "$dir" -run api_listing main "$dir/interface.json" "$dir/documented" \
  "$dir/gleam/build/prod/erlang/remora/ebin" "$listing" "$program" >"$dir/found" ||
  { cat "$dir/found"; exit 1; }
sort -o "$dir/found" "$dir/found"

for commit in $later_releases; do git -C "$root" show "$commit:test/compat/api.txt"; done >"$dir/released"
# An optional argument serves every caller that had to give it.
sed '/^argument /{p; s/$/ REQUIRED/}' "$dir/found" | sort >"$dir/served"
sort -u "$dir/released" "$listing" | comm -23 - "$dir/served" >"$dir/gone"
sort "$listing" | comm -13 - "$dir/found" >"$dir/new"
sed 's/^/gone or changed: /' "$dir/gone"
[ -n "$add" ] || sed 's/^/not listed: /' "$dir/new"
if [ -s "$dir/gone" ]; then
  echo "FAILED  the released API must keep working: restore these entries, and add and deprecate instead"
  exit 1
elif [ -n "$add" ]; then
  cp "$dir/found" "$listing"
  sed 's/^/added: /' "$dir/new"
elif [ -s "$dir/new" ]; then
  echo "FAILED  run \`make api\` to add the new entries to test/compat/api.txt"
  exit 1
fi
echo "The API has all $(wc -l <"$listing") listed entries."
