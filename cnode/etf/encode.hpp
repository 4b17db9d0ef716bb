// What builder and reader share: calling an encoder of ei, and atoms and integers as the emulator writes them.
#pragma once

#include "base/bytes.hpp"

#include <cstdint>
#include <string_view>

namespace remora::etf {

// Appends what `encode` writes, which is one of ei_encode_*. ei does not know how long a buffer is, so the
// caller gives the most that it can write.
template <class... Parameters, class... Arguments>
void put_by_ei(base::buffer& out, std::size_t bytes_max, int (*encode)(char*, int*, Parameters...),
               Arguments... arguments) {
  int size = 0;
  int const status = encode(reinterpret_cast<char*>(out.room(bytes_max)), &size, arguments...);
  base::check(status == 0, "ei encodes what has been validated");
  out.commit(static_cast<std::size_t>(size));
}

void put_atom(base::buffer& out, std::string_view utf8); // The text must be valid for an atom.

// |value| in little-endian bytes: 97, 98, 110 or 111, whichever is the shortest.
void put_integer(base::buffer& out, bool negative, base::bytes_view magnitude);
void put_integer(base::buffer& out, bool negative, std::uint64_t magnitude);

} // namespace remora::etf
