// What the system's loader guarantees.
#pragma once

namespace remora::os {

// Mach-O applies init_priority only within one object file.
#ifdef __ELF__
inline constexpr bool orders_initialisers = true;
#else
inline constexpr bool orders_initialisers = false;
#endif

} // namespace remora::os
