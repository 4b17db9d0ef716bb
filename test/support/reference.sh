#!/bin/sh
# reference.sh: writes what the program says of itself into the documents: its settings into priv/remora.toml and
# cnode/package/remora.1, its metrics into cnode/doc/metrics.md, and the start options into erl/doc/options.md.
set -eu
cd "$(dirname "$0")/../.."
remora=${REMORA_BIN:-priv/remora}
"$remora" settings >priv/remora.toml
"$remora" settings --manual >build/options.1
awk '
  /^\.\\" make reference writes/ { print; while ((getline line <"build/options.1") > 0) print line; inside = 1; next }
  inside && /^\.El$/ { inside = 0 }
  !inside { print }' cnode/package/remora.1 >build/remora.1
cp build/remora.1 cnode/package/remora.1
"$remora" settings --metrics >build/metrics.md
awk '
  /^<!-- make reference writes this table -->$/ { print; while ((getline line <"build/metrics.md") > 0) print line; inside = 1; next }
  inside && !/^\|/ { inside = 0 }
  !inside { print }' cnode/doc/metrics.md >build/metrics_page.md
cp build/metrics_page.md cnode/doc/metrics.md
test/support/start_options.py >build/options.md
cp build/options.md erl/doc/options.md
