// How a function or a process fails, and what the caller sees of it.
#pragma once

#include "etf/builder.hpp"

#include <cstdint>
#include <stdexcept>
#include <string_view>

namespace remora::node {

// Thrown by a function: what the caller sees as error:Reason, exit:Reason or throw:Reason.
struct raised {
  enum class kind : std::uint8_t { error, exit, throw_ };
  kind how;
  etf::term reason;
  etf::term cause{}; // A map that becomes the `cause` of OTP's error_info in the stack trace.
};
[[noreturn]] inline void raise_error(std::string_view reason) {
  throw raised{raised::kind::error, etf::make(etf::am(reason))};
}
// error:badarg. Erlang's shell and Elixir print `text` beside the position, which counts from 1.
[[noreturn]] void raise_badarg(std::size_t position, std::string_view text);

// The queue of blocking work is full, so the work has not run. A caller sees error:overloaded.
class overloaded : public std::runtime_error {
public:
  overloaded() : std::runtime_error("the queue of blocking work is full") {}
};

// Call it in a catch block. Any exception becomes an Erlang one with a valid reason: overloaded,
// {badarg, Text} for etf::type_mismatch, {invalid_term, Text}, or {cpp_exception, Text}.
raised current_failure();
// The same for a reason that is to be sent: one that require_sendable() refuses becomes {invalid_term, Text}.
raised current_failure(std::size_t outbox_bytes_max);

// [{Module, Function, Arguments, Location}]. `arguments` is their list or their number.
etf::term stack_trace(std::string_view module, std::string_view function, etf::view arguments,
                      etf::view cause = {});

// Throws etf::invalid_term if a peer would close the connection on receiving this answer, or if it would fill an
// outbox of that size by itself.
void require_sendable(etf::view answer, std::size_t outbox_bytes_max);

} // namespace remora::node
