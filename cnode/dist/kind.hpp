// Of which cluster a node is: its cluster_id, and what it requires of those that it connects to, as release = 1.4. Two
// nodes are of one kind if they say the same.
//
// A node says it beside its name at epmd, in the field `Extra`, which epmd keeps for any node and gives with its port
// (epmd_srv.c; protocol.md 1). So whoever is about to dial knows it before the two have met. An OTP node says nothing there:
// the companion of the VM x@h says it for both, by its name x_remora@h.
#pragma once

#include "dist/failure_cause.hpp"

#include <map>
#include <optional>
#include <string>
#include <string_view>

namespace remora::dist {

using kind = std::map<std::string, std::string>; // empty: anybody is met
inline constexpr std::string_view cluster_id_key = "cluster_id";
inline constexpr std::size_t kind_bytes_max =
    500; // as it is written: epmd has 1 KiB for an entry with its name

// A remora node without a kind writes this, which is no kind to any release. It tells such a node from a VM.
inline constexpr std::string_view kindless_mark = "remora\n";

// Text without control characters, not longer than kind_bytes_max: find_wrong.
std::string write_kind(kind const& k);                 // empty for an empty one
std::optional<kind> read_kind(std::string_view bytes); // nullopt: nobody of ours has written this
std::optional<std::string> find_wrong(kind const& k);  // a sentence
std::string cluster_id_of(kind const& k);              // It is empty if there is none.

// Why the two are not to meet, for people; nullopt: they are of one kind. `theirs`: none is said.
std::optional<std::string> find_difference(kind const& ours, std::optional<kind> const& theirs);
// Whether they differ in the cluster_id, if this node has one.
failure_cause cause_of_difference(kind const& ours, std::optional<kind> const& theirs);

// The name at epmd, without host, of the companion that says it for a VM; empty: the node is a companion itself.
std::string companion_beside(std::string_view node);

} // namespace remora::dist
