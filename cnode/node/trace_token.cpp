#include "node/trace_token.hpp"

namespace remora::node {

trace_token read_trace_token(etf::view term) {
  if (term.empty() || term.bytes().size() > trace_token_bytes_max) return nullptr;
  auto const parts = term.tuple<5>();
  if (!parts) return nullptr;
  auto const [flags, label, serial, sender, last_serial] = *parts;
  bool const is_valid = flags.integer() && serial.integer() && sender.as_pid() && last_serial.integer();
  return is_valid ? std::make_shared<etf::term const>(term) : nullptr;
}

} // namespace remora::node
