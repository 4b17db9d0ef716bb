#include "node/failure.hpp"

#include "etf/convert.hpp"
#include "etf/reader.hpp"
#include "node/process.hpp"

#include <fmt/format.h>

namespace remora::node {

namespace {

raised tagged_error(std::string_view tag, std::string_view text) {
  return {raised::kind::error, etf::make(etf::tup(etf::am(tag), text))};
}

raised with_valid_reason(raised const& failure, std::size_t bytes_max = etf::term_bytes_limit) {
  try {
    require_sendable(failure.reason, bytes_max);
    if (!failure.cause.empty()) require_sendable(failure.cause, bytes_max - failure.reason.size());
    return failure;
  } catch (etf::invalid_term const& e) {
    return tagged_error("invalid_term", e.what());
  }
}

} // namespace

void raise_badarg(std::size_t position, std::string_view text) {
  throw raised{raised::kind::error, etf::make(etf::am("badarg")),
               etf::builder().map(1).unsigned_integer(position).binary(text).take()};
}

raised current_failure() {
  try {
    throw;
  } catch (raised const& r) {
    return with_valid_reason(r);
  } catch (exit_process const& e) {
    return with_valid_reason({raised::kind::exit, e.reason});
  } catch (overloaded const&) {
    return {raised::kind::error, etf::make(etf::am("overloaded"))};
  } catch (etf::type_mismatch const& e) {
    return tagged_error("badarg", e.what());
  } catch (etf::invalid_term const& e) {
    return tagged_error("invalid_term", e.what());
  } catch (std::exception const& e) {
    return tagged_error("cpp_exception", e.what());
  } catch (...) {
    return tagged_error("cpp_exception", "unknown");
  }
}

raised current_failure(std::size_t outbox_bytes_max) {
  return with_valid_reason(current_failure(), outbox_bytes_max);
}

// OTP asks remora_native:format_error/2 for the text, where that module is loaded.
etf::term stack_trace(std::string_view module, std::string_view function, etf::view arguments,
                      etf::view cause) {
  etf::builder b;
  b.list(1).tuple(4).atom(module).atom(function).copy(arguments);
  if (!cause.empty())
    b.list(1)
        .tuple(2)
        .atom("error_info")
        .map(2)
        .atom("cause")
        .copy(cause)
        .atom("module")
        .atom("remora_native");
  return b.nil().nil().take();
}

void require_sendable(etf::view answer, std::size_t outbox_bytes_max) {
  if (answer.empty()) throw etf::invalid_term("a term is empty");
  auto const bytes_max = outbox_bytes_max - outbox_bytes_max / 64; // The rest is for the frames around it.
  if (answer.bytes().size() > bytes_max)
    throw etf::invalid_term(
        fmt::format("the answer has {} bytes, and the limit is {}", answer.bytes().size(), bytes_max));
  thread_local etf::reader validator({.items_max = UINT32_MAX / 4, .bytes_max = etf::term_bytes_limit});
  if (auto const size = validator.validate(answer.bytes(), {}); !size)
    throw etf::invalid_term(std::string(describe(size.error())));
}

} // namespace remora::node
