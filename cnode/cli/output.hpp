// The standard output of commands.
#pragma once

#include <string_view>

namespace remora::cli {

void write_output(std::string_view text); // It is not buffered, because a reader may wait for it.
bool has_output_failed();

// Returns the exit code, which is a failure if some output was lost. The reason is reported, unless the reader has
// closed its pipe, as `head` does.
int finish_output(int code);

} // namespace remora::cli
