#!/bin/sh
# on_otp27.sh COMMAND...: runs the command with OTP 27 or later, which gleam_erlang requires. On a machine with an older one that is
# conda-forge's, because build/otp27 works only in a chroot, which does not see the checkout.
set -eu
is_supported() { ERL_FLAGS='' erl -noinput -eval 'halt(max(0, 27 - list_to_integer(erlang:system_info(otp_release)))).'; }
if ! is_supported; then
  ! command -v micromamba >/dev/null || PATH=$("$(dirname "$0")/../support/conda.sh" otp27)/lib/erlang/bin:$PATH
  is_supported || { echo "on_otp27.sh: put OTP 27 or later, or micromamba, into PATH" >&2; exit 1; }
fi
exec "$@"
