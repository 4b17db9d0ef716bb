#!/bin/sh
# api_breaks.sh: breaks the API of a copy in each way that api.sh must notice, and then writes the upgrade steps.
# Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"

"$root/test/support/copy_tree.sh" "$dir/tree"
cd "$dir/tree/erl" || exit 1
sed -i 's/^pub fn get_node_basename(/fn get_node_basename(/; s/^\(pub fn refresh(\)within /\1timeout /' src/remora.gleam
sed -i 's/^pub type Conflict {/&\n  Planted/' src/remora/registry.gleam
printf '\npub fn planted() -> Nil {\n  Nil\n}\n' >>src/remora/registry.gleam
sed -i 's|^\(-export(\[\)locate/1, |\1|' src/companion/remora_binary.erl
sed -i 's|^\(-export(.*\) backlogs/2,|\1|' src/entity/remora_entity_report_ffi.erl
cat >"$dir/remora" <<END
#!/bin/sh
"$root/priv/remora" "\$@" 2>&1 | grep -vE '^  (undrain|--watch) |^#name-lease |remora_peer_up' | sed 's/^  HOST TEXT/& REQUIRED/'
END
chmod +x "$dir/remora"

passes() { REMORA_BIN=$dir/remora "$root/test/compat/api.sh" "$@" "$dir/tree" >"$dir/report" 2>&1; }
fails() { ! passes "$@"; }
# shellcheck disable=SC2016 # The backticks are Markdown.
add_steps() { # NAME...
  for name in "$@"; do sed -i '0,/^### Upgrade steps$/s@@&\n| `'"$name"'` | `remora_peer_up` |@' "$dir/tree/CHANGELOG.md"; done
}
reports() { grep -F "$1" "$dir/report" || { cat "$dir/report"; return 1; }; }

check "the check fails" fails
check "a removed Gleam function" reports "gone or changed: gleam remora fn get_node_basename("
check "a changed label" reports "gone or changed: gleam remora fn refresh(within: "
check "a new constructor" reports "gone or changed: gleam remora/registry type Conflict/0"
check "a function that is not listed" reports "not listed: gleam remora/registry fn planted()"
check "a removed Erlang export" reports "gone or changed: erlang remora_binary function locate/1"
check "a function that remora_durable calls" reports "gone or changed: durable calls remora_entity_report_ffi:backlogs/2"
check "a removed command" reports "gone or changed: command remora undrain"
check "a removed flag" reports "gone or changed: flag remora status --watch"
check "an argument that becomes required" reports "gone or changed: argument remora names 1 HOST"
check "a removed TOML key" reports "gone or changed: toml election.name-lease"
check "a removed metric" reports "gone or changed: metric remora_peer_up gauge"

add_steps remora.get_node_basename remora.refresh registry.Conflict remora_binary:locate remora_entity_report_ffi:backlogs \
  "remora undrain" --watch "remora names HOST" election.name-lease
check "a new listing does not replace a step" fails --write
check "an entry that is only named as a replacement has no step" reports "gone or changed: metric remora_peer_up gauge"
add_steps remora_peer_up
is_covered() { passes || { cat "$dir/report"; return 1; }; }
check "a step for each entry passes" is_covered
finish
