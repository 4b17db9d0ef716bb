// What a program that is a node asks of the system for its own process.
#pragma once

#include "face/subject.hpp"

#include <chrono>
#include <csignal>
#include <string>
#include <sys/types.h>

namespace remora::io {

// Before it has a secret. No core file and nobody's debugger: both would have the cookie and all keys.
void keep_memory_private();

// As many descriptors as the process may have: each connection is one, and systems begin with 1,024 for the
// sake of select(), which is used nowhere here. Answers what went wrong, or nothing.
std::string raise_descriptor_limit();

// All signals but those of a crash, for this thread and those that it starts; answers what was blocked before. They are for the thread that serves;
// and when its node has ended, one would only replace the exit status.
sigset_t block_signals();

int duplicate_stdin(); // The copy is close-on-exec. It is negative on failure.

// Ends the process with `status` this long after the other end of its standard input has closed, whatever its
// threads are doing.
void exit_after_stdin_closes(std::chrono::seconds grace, int status);

// Makes the exit of this process wait until `parent` has ended, for a second at most. An Erlang VM prints an
// error if a port program exits while the VM halts, because it has already closed the port that reports exits.
void exit_after_parent(pid_t parent);

face::process_usage usage_now(); // what the system counts for it

} // namespace remora::io
