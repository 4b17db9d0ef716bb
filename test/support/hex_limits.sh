# hex_limits.sh, to be sourced: the largest tarball that Hex takes. This is the default of tarball_max_size in hex_core, whose
# versions before March 2024 take half as much.
# shellcheck shell=sh disable=SC2034
hex_packed_max=$((16 << 20))
