// The log on standard error, as text or as one JSON object a line; or as Erlang terms, for the VM that runs
// this program as a port. Lines are escaped here, and nowhere else; how many there may be about others'
// doings is up to base/line_gates; and none of them waits for the reader of the log (io/line_writer).
#pragma once

#include "io/event.hpp"

#include <cstdint>
#include <string>
#include <string_view>

namespace remora::cli {

struct log_options {
  std::string level = "info";  // debug, info, notice, warning, error, none
  std::string format = "text"; // json, term
};

void open_log(log_options const& options);
void log(io::event const& e);

struct ready_line {
  std::string node;
  std::uint16_t port = 0;
  std::uint32_t creation = 0;
  std::string version;
};
// On standard output, in its turn: JSON where the log is text, too.
void announce(ready_line const& r);

// Why the program ends, whatever the level.
void complain(std::string const& what);
// The same for a signal handler. It waits a moment for earlier lines. Neither text may need an escape in JSON.
void complain_in_handler(std::string_view event, std::string_view text);
// At the end of the program: waits a moment for what is not written yet.
void close_log();

} // namespace remora::cli
