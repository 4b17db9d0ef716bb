# hex_limits.sh, to be sourced: the largest package that Hex takes, as a tarball and unpacked. These are the defaults of
# tarball_max_size and tarball_max_uncompressed_size in hex_core. Its versions before March 2024 take half of each.
# shellcheck shell=sh disable=SC2034
hex_packed_max=$((16 << 20))
hex_unpacked_max=$((128 << 20))
