// Bitstrings, as far as the suites build them and take them apart.
#include "built_in.hpp"

#include "etf/tags.hpp"

namespace otp {

namespace {

struct bit_span {
  base::bytes_view bytes;
  std::size_t count;
};

// BIT_BINARY_EXT has a tag, four bytes of length, and the number of bits in its last byte.
bit_span bits_in(etf::view term) {
  if (auto const bytes = term.binary()) return {*bytes, bytes->size() * 8};
  if (term.what() != etf::kind::bitstring) raise("badarg");
  auto const bytes = term.bytes().subspan(6);
  return {bytes, (bytes.size() - 1) * 8 + term.bytes()[5]};
}

value bitstring_of(std::string bytes, std::size_t last_bits) {
  if (last_bits == 0) return binary(bytes);
  bytes.back() = static_cast<char>(bytes.back() & (0xff00 >> last_bits));
  base::buffer out;
  out.put(etf::tag::bit_binary);
  out.put(static_cast<std::uint32_t>(bytes.size()));
  out.put(static_cast<std::uint8_t>(last_bits));
  out.append(base::as_bytes(bytes));
  return value(etf::view(out.view()));
}

} // namespace

std::size_t bit_size(value const& bits) { return bits_in(bits.term()).count; }

value bit_slice(value const& bits, std::size_t from, std::size_t count) {
  auto const term = bits.term();
  auto const source = bits_in(term).bytes.subspan(from / 8);
  std::string out((count + 7) / 8, '\0');
  for (std::size_t i = 0; i < out.size(); ++i) {
    auto const two = source[i] * 256U + (i + 1 < source.size() ? source[i + 1] : 0U);
    out[i] = static_cast<char>(two >> (8 - from % 8));
  }
  return bitstring_of(std::move(out), count % 8);
}

value list_to_bitstring(value const& parts) {
  auto all = items(parts);
  if (all.empty() || all.back().what() != etf::kind::bitstring) return binary(bytes_of(parts));
  auto const last = all.back().term();
  all.pop_back();
  auto const tail = bits_in(last);
  return bitstring_of(bytes_of(list(all)).append(base::as_text(tail.bytes)), tail.count % 8);
}

} // namespace otp
