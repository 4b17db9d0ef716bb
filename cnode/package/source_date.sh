#!/bin/sh
# source_date.sh OPTION...: prints the time of the last change with these options of date, so that the same sources make the same
# packages. The files of a source archive have the time of its commit.
set -eu
cd "$(dirname "$0")/../.."
last_change() { { [ -e .git ] && git log -1 --format=%ct 2>/dev/null; } || stat -c %Y CHANGELOG.md; }
date -u -d "@${SOURCE_DATE_EPOCH:-$(last_change)}" "$@"
