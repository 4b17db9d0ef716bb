// Simulated native scopes: 2 to 6 companions with a core each and a VM each, in one thread and one virtual time. First a
// storm: processes take names, by elections too, hand them on, join groups, end, and give up; connections are slow, break,
// carry nothing one way; companions hang, are killed alone or with their VMs, stop in order, and come back. Then all is well,
// and all must agree.
//
// What is checked (each has a mutant below, by which it shows that it can find something):
//
//   exclusive  two processes never have `yes` for a name whose owners were connected, and heard, all the time
//   tokens     who has a name by a token loses it only to a greater one
//   prefix     who follows a log has what its owner had at that operation
//   events     what is told of entries makes the table that is there, and nothing is told that changes nothing
//   holder     who has `yes` holds the name at its own companion, until it is told otherwise
//   blip       nobody's entries go within the time of grace, unless it ended or stopped
//   refused    nothing that a companion says is refused
//   answered   every request is answered in time
//   wakes      a deadline that has come brings something, or the next is later
//   rest       when all is well, all have the same holders and members, and no comparison has failed
//   ghosts     .. and all of these live
//   kept       .. and every living process has what it was given and has not lost
//   quiet      .. and then nearly nothing is sent
#pragma once

#include "sim/run.hpp"

#include <vector>

namespace remora::sim {

outcome run_scopes(settings const& s);

std::vector<core_mutant> const& scopes_mutants();

} // namespace remora::sim
