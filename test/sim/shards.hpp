// Simulates the placement of shards. Each node runs the real cores of the election and of shards, beside a model of its VM.
// Companions and VMs crash and hang apart from each other, links fail, hosts come and go, and some start with another count.
// The arbiter is three voters or a Kubernetes Lease.
//
// The checks are:
//
//   overlap   no key can run on two VMs whose leases are both valid
//   tokens    each new owner of a key has a greater token
//   balance   at rest every shard runs, and the shares differ by one at most
//   steady    a cold start and a change of leader move nothing, and a joining host takes only its share, a few at a time
//   stops     no shard stops when all nodes are cut off or stalled for 3 s, when one link breaks, or on another node when the leader crashes
//   quiet     shard cores at rest send nothing
#pragma once

#include "sim/run.hpp"

#include <vector>

namespace remora::sim {

outcome run_shards(settings const& s);

std::vector<core_mutant> const& shards_mutants();

} // namespace remora::sim
