#include "etf/builder.hpp"

#include "base/utf8.hpp"
#include "base/work.hpp"
#include "etf/encode.hpp"
#include "etf/normal.hpp"
#include "etf/reader.hpp"
#include "etf/tags.hpp"

#include <ei.h>

#include <algorithm>
#include <cmath>

namespace remora::etf {

namespace {

constexpr std::size_t header_bytes = 5;

void require(bool holds, char const* otherwise) {
  if (!holds) throw invalid_term(otherwise);
}

// ei counts in int.
int ei_count(std::size_t count) {
  require(count <= INT32_MAX - header_bytes, "a term has more than 2^31 bytes or elements");
  return static_cast<int>(count);
}

// Returns the most that the name takes when it is encoded.
std::size_t copy_node_name(atom const& node, char (&to)[MAXATOMLEN_UTF8]) {
  require(node.is_valid(), "an identifier has a node name that is no atom");
  to[node.text().copy(to, atom_bytes_max)] = '\0';
  return node.encoded().size();
}

} // namespace

builder& builder::atom(std::string_view utf8) {
  require_atom_text(utf8); // ei's own check accepts surrogates and overlong sequences.
  put_atom(bytes_, utf8);
  return *this;
}

builder& builder::integer(std::int64_t value) {
  auto const bits = static_cast<std::uint64_t>(value);
  put_integer(bytes_, value < 0, value < 0 ? 0 - bits : bits);
  return *this;
}

builder& builder::unsigned_integer(std::uint64_t value) {
  put_integer(bytes_, false, value);
  return *this;
}

builder& builder::big_integer(bool negative, base::bytes_view magnitude) {
  put_integer(bytes_, negative, magnitude);
  return *this;
}

builder& builder::floating(double value) {
  require(std::isfinite(value), "a float is infinite or NaN");
  put_by_ei(bytes_, 1 + sizeof value, ei_encode_double, value);
  return *this;
}

builder& builder::binary(base::bytes_view bytes) {
  int const size = ei_count(bytes.size());
  void const* const data = bytes.empty() ? static_cast<void const*>("") : bytes.data();
  put_by_ei(bytes_, header_bytes + bytes.size(), ei_encode_binary, data, size);
  return *this;
}

builder& builder::string(std::string_view utf8) {
  std::u32string characters;
  while (!utf8.empty()) {
    auto const c = base::first_code_point(utf8);
    characters.push_back(c.size == 0 ? U'\ufffd' : static_cast<char32_t>(c.value));
    utf8.remove_prefix(std::max<std::size_t>(c.size, 1));
  }
  return string(std::u32string_view(characters));
}

builder& builder::string(std::u32string_view characters) {
  if (characters.empty()) return nil();
  bool const latin1 = std::all_of(characters.begin(), characters.end(), [](auto c) { return c < 256; });
  if (latin1 && characters.size() <= UINT16_MAX) {
    std::string const text(characters.begin(), characters.end());
    put_by_ei(bytes_, 3 + text.size(), ei_encode_string_len, text.data(), ei_count(text.size()));
    return *this;
  }
  list(characters.size());
  for (auto const c : characters) integer(c);
  return nil();
}

builder& builder::pid(etf::pid const& p) {
  erlang_pid id; // Clearing its kilobyte would cost more than encoding it.
  auto const name_bytes = copy_node_name(p.node, id.node);
  id.num = p.id;
  id.serial = p.serial;
  id.creation = p.creation;
  put_by_ei(bytes_, 13 + name_bytes, ei_encode_pid, &id);
  return *this;
}

// ei_encode_port chooses between two tags, and the canonical form has one.
builder& builder::port(etf::port const& p) {
  bytes_.put(tag::v4_port);
  atom(p.node);
  bytes_.put(p.id);
  bytes_.put(p.creation);
  return *this;
}

builder& builder::reference(etf::reference const& r) {
  require(r.count >= 1 && r.count <= reference_words_max, "a reference does not have 1 to 5 words");
  erlang_ref id;
  auto const name_bytes = copy_node_name(r.node, id.node);
  id.len = static_cast<int>(r.count);
  std::copy(r.words.begin(), r.words.end(), id.n);
  id.creation = r.creation;
  put_by_ei(bytes_, 7 + name_bytes + sizeof id.n, ei_encode_ref, &id);
  return *this;
}

// ei_encode_fun takes C strings, and an atom may contain NUL.
builder& builder::export_fun(std::string_view module, std::string_view function, std::uint8_t arity) {
  bytes_.put(tag::export_fun);
  return atom(module).atom(function).integer(arity);
}

builder& builder::copy(view v) {
  require(!v.empty(), "a term is empty");
  bytes_.append(v.bytes());
  base::work::add_bytes(v.bytes().size());
  return *this;
}

builder& builder::tuple(std::size_t arity) {
  put_by_ei(bytes_, header_bytes, ei_encode_tuple_header, ei_count(arity));
  return *this;
}

builder& builder::list(std::size_t length) {
  if (length > 0) put_by_ei(bytes_, header_bytes, ei_encode_list_header, ei_count(length));
  return *this;
}

builder& builder::nil() {
  put_by_ei(bytes_, 1, ei_encode_list_header, 0);
  return *this;
}

builder& builder::map(std::size_t pairs) {
  put_by_ei(bytes_, header_bytes, ei_encode_map_header, ei_count(pairs));
  has_keys_ = has_keys_ || pairs > 1;
  return *this;
}

// ei has no native records.
builder& builder::record(std::string_view module, std::string_view name,
                         std::span<std::string const> fields) {
  bytes_.put(tag::native_record);
  bytes_.put(static_cast<std::uint32_t>(fields.size()));
  bytes_.put(std::uint8_t{1}); // It is exported, or only its own module could read its fields.
  atom(module).atom(name);
  for (auto const& f : fields) atom(f);
  return *this;
}

term builder::take() {
  require(is_one_term(bytes_.view()), "the builder does not hold exactly one whole term");
  require(!std::exchange(has_keys_, false) || !has_equal_keys(bytes_.view()), "a map has a duplicate key");
  return term(std::move(bytes_));
}

term atoms(std::span<std::string const> names) {
  builder b;
  b.list(names.size());
  for (auto const& n : names) b.atom(n);
  return b.nil().take();
}

} // namespace remora::etf
