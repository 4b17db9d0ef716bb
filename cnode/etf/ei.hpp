// Passes terms between remora and code that uses ei, OTP's C library. Include <ei.h> as well.
//
//   ei_x_buff x;
//   ei_x_new_with_version(&x);
//   ei_x_encode_long(&x, 42);
//   etf::term const answer = etf::from_ei(&x);
//   int index = 0;
//   long value = 0;
//   ei_decode_long(etf::to_ei(answer), &index, &value);
#pragma once

#include "etf/term.hpp"

struct ei_x_buff_TAG; // NOLINT(readability-identifier-naming): This is ei's ei_x_buff.

namespace remora::etf {

// Takes over the buffer, which must hold exactly one term, with or without the version byte. The bytes are
// validated in place, and copied only if ei's encoding is not the canonical one (etf/term.hpp), as for a port
// or an integer from 2^27 to 2^31. Throws invalid_term. In either case the buffer is empty afterwards.
term from_ei(ei_x_buff_TAG* buffer);

// The same for bytes that stay the caller's. They are copied.
term from_ei(char const* bytes, std::size_t size);

// The first term of these bytes, which is what a VM reads of a message that ei sends. `bytes` then holds the rest.
term take_from_ei(base::bytes_view& bytes);

// The term's own bytes, for ei_decode_* with an index of 0. There is no version byte.
inline char const* to_ei(view term) { return reinterpret_cast<char const*>(term.bytes().data()); }

} // namespace remora::etf
