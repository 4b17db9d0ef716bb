# shellcheck shell=sh
# An idle VM spins before it sleeps. On a busy machine that costs CPU time, and each of its wake-ups comes late.
export ERL_AFLAGS="+sbwt none +sbwtdcpu none +sbwtdio none ${ERL_AFLAGS:-}"
