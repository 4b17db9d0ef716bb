#!/bin/sh
# user_tree.sh DIRECTORY: copies today's product, with the examples and pages of the last release, and the script that
# says what those examples print.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
tree=$1
set -- README.md erl/README.md erl/doc cnode/doc erl/examples test/examples test/chaos/app/account.erl \
  test/support/examples.sh test/support/epmd.sh test/support/shown_sources.exs

"$root/test/support/copy_tree.sh" "$tree"
(cd "$tree" && rm -rf "$@")
git -C "$root" archive "$last_release" "$@" | tar -x -C "$tree"

# The chat expects a verdict to free a login at once, so it takes the changelog's upgrade step: a short `grace`.
sed -i 's/^  scope.new("logins", codec.string, codec.nil())$/& |> scope.with_grace(0)/' \
  "$tree/erl/examples/chat/src/chat/session.gleam" "$tree/erl/doc/chat.md"
