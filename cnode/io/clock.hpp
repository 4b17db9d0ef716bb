// The only clock and the only entropy: what the cores are handed from outside.
#pragma once

#include "base/time.hpp"

#include <chrono>
#include <cstdint>

namespace remora::io {

// It counts the time that the machine is suspended, because leases run out meanwhile. std::chrono::steady_clock does not.
base::time_point now();
// For timers. One that is pending during a suspend fires late by what it had left.
std::chrono::steady_clock::time_point to_steady(base::time_point t);

std::uint64_t entropy(); // from the operating system's generator

} // namespace remora::io
