// Simulates the cold start of VMs with hidden companions that share two cores. Each companion runs the real cores of
// discovery and membership. Every handshake, message and timer costs CPU time, and waits for its process's turn.
// Then one host is killed and restarted. OTP's `global` is not modelled, except for its cost.
//
// The checks are:
//
//   timeout   no handshake outlasts net_setuptime, to which OTP's partition prevention would answer with disconnects
//   forms     all are connected within three times the CPU time that their handshakes need
//   deaths    no running node is declared dead
//   probers   the killed host is dialled about as often as a few nodes would dial it
//   rejoins   when it is back and dials nobody itself, all are connected to it again as soon as the CPU allows
#pragma once

#include "sim/cluster.hpp"
#include "sim/run.hpp"

#include <vector>

namespace remora::sim {

outcome run_load(settings const& s);

std::vector<core_mutant> const& load_mutants();

} // namespace remora::sim
