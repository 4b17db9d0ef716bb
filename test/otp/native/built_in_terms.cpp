// erlang's functions that compute: comparing, arithmetic, and taking terms apart and putting them together.
#include "built_in.hpp"

#include "etf/reader.hpp"

#include <algorithm>
#include <cstdlib>
#include <functional>

namespace otp {

namespace {

value characters(std::string_view bytes) {
  values out;
  for (char const c : bytes) out.emplace_back(static_cast<unsigned char>(c));
  return list(out);
}

__extension__ using wide = __int128;

wide wide_of(value const& v) {
  if (auto const* const small = v.as<std::int64_t>()) return *small;
  auto const big = v.as<etf::term>() != nullptr ? v.term() : etf::term();
  if (v.what() != etf::kind::integer) throw exception(atom("error"), atom("badarith"));
  auto const bytes = big.bytes().view(); // 110, count, sign, magnitude from the least byte on
  constexpr std::size_t head = 3;
  if (bytes.size() > head + 15) raise("system_limit");
  wide out = 0;
  for (auto i = bytes.size(); i > head; --i) out = out * 256 + bytes[i - 1];
  return bytes[2] != 0 ? -out : out;
}

value narrow(wide number) {
  if (number >= INT64_MIN && number <= INT64_MAX) return static_cast<std::int64_t>(number);
  bool const negative = number < 0;
  std::vector<std::uint8_t> magnitude;
  for (auto left = negative ? -number : number; left > 0; left /= 256)
    magnitude.push_back(static_cast<std::uint8_t>(left % 256));
  etf::builder b;
  b.big_integer(negative, magnitude);
  return value(b.take());
}

template <class Real, class Whole>
value arithmetic(arguments a, Real real, Whole whole_numbers) {
  if (a[0].what() == etf::kind::integer && a[1].what() == etf::kind::integer)
    return narrow(whole_numbers(wide_of(a[0]), wide_of(a[1])));
  auto const as_real = [](value const& v) {
    return v.as<double>() != nullptr ? *v.as<double>() : static_cast<double>(wide_of(v));
  };
  return real(as_real(a[0]), as_real(a[1]));
}

wide divisor(wide by) {
  if (by == 0) raise("badarith");
  return by;
}

value append(value const& front, value const& back) { return list(items(front), back); }

value subtract(value const& from, value const& what) {
  auto left = items(from);
  for (auto const& one : items(what))
    if (auto const at = std::ranges::find(left, one); at != left.end()) left.erase(at);
  return list(left);
}

value binary_to_term(value const& v) {
  auto const bytes = bytes_of(v);
  base::buffer canonical;
  if (bytes.empty() || !etf::reader().read(base::as_bytes(bytes).subspan(1), {}, canonical)) raise("badarg");
  return value(etf::term(std::move(canonical)));
}

} // namespace

table const& functions_of_terms() {
  static table const all{
      {"=:=", {2, [](machine&, arguments a) -> value { return a[0] == a[1]; }}},
      {"=/=", {2, [](machine&, arguments a) -> value { return !(a[0] == a[1]); }}},
      {"==", {2, [](machine&, arguments a) -> value { return compare(a[0], a[1], false) == 0; }}},
      {"/=", {2, [](machine&, arguments a) -> value { return compare(a[0], a[1], false) != 0; }}},
      {"<", {2, [](machine&, arguments a) -> value { return compare(a[0], a[1], false) < 0; }}},
      {"=<", {2, [](machine&, arguments a) -> value { return compare(a[0], a[1], false) <= 0; }}},
      {">", {2, [](machine&, arguments a) -> value { return compare(a[0], a[1], false) > 0; }}},
      {">=", {2, [](machine&, arguments a) -> value { return compare(a[0], a[1], false) >= 0; }}},
      {"max", {2, [](machine&, arguments a) { return compare(a[0], a[1], false) < 0 ? a[1] : a[0]; }}},
      {"min", {2, [](machine&, arguments a) { return compare(a[0], a[1], false) > 0 ? a[1] : a[0]; }}},
      {"not", {1, [](machine&, arguments a) -> value { return a[0].is("false"); }}},
      {"and", {2, [](machine&, arguments a) -> value { return a[0].is("true") && a[1].is("true"); }}},
      {"or", {2, [](machine&, arguments a) -> value { return a[0].is("true") || a[1].is("true"); }}},
      {"+", {2, [](machine&, arguments a) { return arithmetic(a, std::plus(), std::plus()); }}},
      {"-", {2, [](machine&, arguments a) { return arithmetic(a, std::minus(), std::minus()); }}},
      {"-", {1, [](machine&, arguments a) { return narrow(-wide_of(a[0])); }}},
      {"*", {2, [](machine&, arguments a) { return arithmetic(a, std::multiplies(), std::multiplies()); }}},
      {"/",
       {2,
        [](machine&, arguments a) -> value {
          auto const real = [](value const& v) {
            return v.as<double>() != nullptr ? *v.as<double>() : static_cast<double>(wide_of(v));
          };
          return real(a[0]) / real(a[1]);
        }}},
      {"float",
       {1,
        [](machine&, arguments a) -> value {
          return a[0].as<double>() != nullptr ? *a[0].as<double>() : static_cast<double>(wide_of(a[0]));
        }}},
      {"div", {2, [](machine&, arguments a) { return narrow(wide_of(a[0]) / divisor(wide_of(a[1]))); }}},
      {"rem", {2, [](machine&, arguments a) { return narrow(wide_of(a[0]) % divisor(wide_of(a[1]))); }}},
      {"band", {2, [](machine&, arguments a) { return narrow(wide_of(a[0]) & wide_of(a[1])); }}},
      {"bor", {2, [](machine&, arguments a) { return narrow(wide_of(a[0]) | wide_of(a[1])); }}},
      {"bxor", {2, [](machine&, arguments a) { return narrow(wide_of(a[0]) ^ wide_of(a[1])); }}},
      {"bsl", {2, [](machine&, arguments a) { return narrow(wide_of(a[0]) << whole(a[1])); }}},
      {"bsr", {2, [](machine&, arguments a) { return narrow(wide_of(a[0]) >> whole(a[1])); }}},
      {"abs",
       {1, [](machine&, arguments a) { return narrow(wide_of(a[0]) < 0 ? -wide_of(a[0]) : wide_of(a[0])); }}},
      {"is_atom", {1, [](machine&, arguments a) -> value { return a[0].what() == etf::kind::atom; }}},
      {"is_pid", {1, [](machine&, arguments a) -> value { return a[0].what() == etf::kind::pid; }}},
      {"is_list",
       {1,
        [](machine&, arguments a) -> value {
          return a[0].as_pair() != nullptr || a[0].as<nil>() != nullptr;
        }}},
      {"is_tuple", {1, [](machine&, arguments a) -> value { return a[0].as_tuple() != nullptr; }}},
      {"is_integer", {1, [](machine&, arguments a) -> value { return a[0].what() == etf::kind::integer; }}},

      {"element",
       {2,
        [](machine&, arguments a) {
          auto const at = static_cast<std::size_t>(whole(a[0]));
          if (at < 1 || at > parts(a[1]).size()) raise("badarg");
          return parts(a[1])[at - 1];
        }}},
      {"setelement",
       {3,
        [](machine&, arguments a) {
          auto elements = parts(a[1]);
          elements.at(static_cast<std::size_t>(whole(a[0]) - 1)) = a[2];
          return tuple(std::move(elements));
        }}},
      {"tuple_size", {1, [](machine&, arguments a) -> value { return parts(a[0]).size(); }}},
      {"size",
       {1,
        [](machine&, arguments a) -> value {
          return a[0].as_tuple() != nullptr ? parts(a[0]).size() : bytes_of(a[0]).size();
        }}},
      {"tuple_to_list", {1, [](machine&, arguments a) { return list(parts(a[0])); }}},
      {"list_to_tuple", {1, [](machine&, arguments a) { return tuple(items(a[0])); }}},
      {"hd",
       {1,
        [](machine&, arguments a) {
          return a[0].as_pair() != nullptr ? a[0].as_pair()->head : (raise("badarg"), value());
        }}},
      {"tl",
       {1,
        [](machine&, arguments a) {
          return a[0].as_pair() != nullptr ? a[0].as_pair()->tail : (raise("badarg"), value());
        }}},
      {"length", {1, [](machine&, arguments a) -> value { return items(a[0]).size(); }}},
      {"++", {2, [](machine&, arguments a) { return append(a[0], a[1]); }}},
      {"--", {2, [](machine&, arguments a) { return subtract(a[0], a[1]); }}},
      {"map_size", {1, [](machine&, arguments a) -> value { return pairs(a[0]).size(); }}},
      {"is_map_key", {2, [](machine&, arguments a) -> value { return pairs(a[1]).count(a[0]) > 0; }}},
      {"map_get",
       {2,
        [](machine&, arguments a) {
          auto const found = pairs(a[1]).find(a[0]);
          if (found == pairs(a[1]).end()) throw exception(atom("error"), tup(atom("badkey"), a[0]));
          return found->second;
        }}},
      {"byte_size", {1, [](machine&, arguments a) -> value { return bytes_of(a[0]).size(); }}},
      {"bit_size", {1, [](machine&, arguments a) -> value { return bit_size(a[0]); }}},
      {"list_to_bitstring", {1, [](machine&, arguments a) { return list_to_bitstring(a[0]); }}},
      {"iolist_size", {1, [](machine&, arguments a) -> value { return bytes_of(a[0]).size(); }}},
      {"list_to_binary", {1, [](machine&, arguments a) { return binary(bytes_of(a[0])); }}},
      {"iolist_to_binary", {1, [](machine&, arguments a) { return binary(bytes_of(a[0])); }}},
      {"binary_to_list", {1, [](machine&, arguments a) { return characters(bytes_of(a[0])); }}},
      {"atom_to_list",
       {1, [](machine&, arguments a) { return value(etf::make(etf::str(name(a[0]).text()))); }}},
      {"list_to_atom", {1, [](machine&, arguments a) { return atom(text_of(a[0])); }}},
      {"list_to_existing_atom", {1, [](machine&, arguments a) { return atom(text_of(a[0])); }}},
      {"integer_to_list", {1, [](machine&, arguments a) { return characters(std::to_string(whole(a[0]))); }}},
      {"list_to_integer",
       {1, [](machine&, arguments a) -> value { return std::strtoll(text_of(a[0]).c_str(), nullptr, 10); }}},
      {"split_binary",
       {2,
        [](machine&, arguments a) {
          auto const bytes = bytes_of(a[0]);
          auto const at = static_cast<std::size_t>(whole(a[1]));
          if (at > bytes.size()) raise("badarg");
          return tup(binary(bytes.substr(0, at)), binary(bytes.substr(at)));
        }}},
      {"term_to_binary",
       {1,
        [](machine&, arguments a) {
          return binary("\x83" + std::string(base::as_text(a[0].term().bytes().view())));
        }}},
      {"binary_to_term", {1, [](machine&, arguments a) { return binary_to_term(a[0]); }}},
  };
  return all;
}

} // namespace otp
