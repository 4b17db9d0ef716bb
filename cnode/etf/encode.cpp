#include "etf/encode.hpp"

#include "etf/tags.hpp"

#include <ei.h>

namespace remora::etf {

namespace {

// ei_encode_big always writes 111, and pads the digits to 16 bits.
void put_big(base::buffer& out, bool negative, base::bytes_view magnitude) {
  base::check(magnitude.size() <= UINT32_MAX, "an integer has at most 4 GiB");
  bool const small = magnitude.size() <= 255;
  out.put(small ? tag::small_big : tag::large_big);
  if (small)
    out.put(static_cast<std::uint8_t>(magnitude.size()));
  else
    out.put(static_cast<std::uint32_t>(magnitude.size()));
  out.put(static_cast<std::uint8_t>(negative ? 1 : 0));
  out.append(magnitude);
}

base::bytes_view trimmed(base::bytes_view magnitude) {
  while (!magnitude.empty() && magnitude.back() == 0) magnitude = magnitude.first(magnitude.size() - 1);
  return magnitude;
}

} // namespace

void put_atom(base::buffer& out, std::string_view utf8) {
  put_by_ei(out, 3 + utf8.size(), ei_encode_atom_len_as, utf8.empty() ? "" : utf8.data(),
            static_cast<int>(utf8.size()), ERLANG_UTF8, ERLANG_UTF8);
}

void put_integer(base::buffer& out, bool negative, std::uint64_t magnitude) {
  constexpr std::size_t bytes_max = 11;
  constexpr std::uint64_t one = 1;
  if (magnitude >= one << 27U && magnitude < (one << 31U) + (negative ? 1 : 0)) {
    // ei writes these as 110 and the emulator as 98, and equal terms must be equal bytes.
    out.put(tag::integer);
    out.put(static_cast<std::uint32_t>(negative ? 0 - magnitude : magnitude));
  } else if (!negative) {
    put_by_ei(out, bytes_max, ei_encode_ulonglong, magnitude);
  } else if (magnitude < one << 63U) {
    put_by_ei(out, bytes_max, ei_encode_longlong, -static_cast<EI_LONGLONG>(magnitude));
  } else { // ei has no signed type for these.
    put_by_ei(out, bytes_max, ei_encode_ulonglong, magnitude);
    out.data()[out.size() - sizeof magnitude - 1] = 1;
  }
}

void put_integer(base::buffer& out, bool negative, base::bytes_view magnitude) {
  magnitude = trimmed(magnitude);
  if (magnitude.size() > 8) return put_big(out, negative, magnitude);
  std::uint64_t value = 0;
  for (std::size_t i = magnitude.size(); i-- > 0;) value = (value << 8U) | magnitude[i];
  put_integer(out, negative, value);
}

} // namespace remora::etf
