// The main function of a native service. Link remora::service to use it.
//
//   return remora::run_service(argc, argv, [](remora::runtime& node) {
//     node.functions().add("calc", "negate", [](double x) { return -x; });
//   });
#pragma once

#include "io/runtime.hpp"

#include <functional>

namespace remora {

// Takes the options of `remora run`, so that remora_native can supervise the program. `prepare` adds its
// functions and processes. With `--describe gleam` or `--describe erlang` it prints a module that calls those
// functions, and starts no node. `prepare` runs in both cases, and the runtime is destroyed on return. Returns the exit code, which is that of `remora run`.
// Under remora_native, the process exits at most 5 s after its VM, even if a function never returns.
int run_service(int argc, char const* const* argv, std::function<void(runtime&)> const& prepare);

} // namespace remora
