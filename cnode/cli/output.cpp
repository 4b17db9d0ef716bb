#include "cli/output.hpp"

#include "cli/exit_code.hpp"
#include "cli/log.hpp"

#include <cerrno>
#include <cstdio>
#include <cstring>

namespace remora::cli {

namespace {
int output_error = 0; // It is kept, because the command's sockets overwrite errno.
} // namespace

void write_output(std::string_view text) {
  if (has_output_failed()) return;
  if (std::fwrite(text.data(), 1, text.size(), stdout) != text.size() || std::fflush(stdout) != 0)
    output_error = errno;
}

bool has_output_failed() { return output_error != 0; }

int finish_output(int code) {
  if (!has_output_failed()) return code;
  if (output_error != EPIPE) complain(std::string("cannot write the output: ") + std::strerror(output_error));
  return code == exit_ok ? exit_failed : code;
}

} // namespace remora::cli
