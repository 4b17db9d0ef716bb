// Converts between C++ values and terms by their types. node::functions does so for arguments and results;
// a server calls decode() and encode() itself.
//
//   auto const scores = etf::decode<std::map<std::string, std::vector<int>>>(request);
//   etf::term const answer = etf::encode(std::tuple(scores.size(), std::optional(1.5)));
//
// cnode/doc/native.md has the table of types. Declare a struct or enum in its own namespace, after its
// definition, with REMORA_MAP(user, id, name), REMORA_RECORD(user, id, name),
// REMORA_ELIXIR_STRUCT(user, "MyApp.User", id, name) or REMORA_ENUM(colour, red, green). Outside any
// namespace, REMORA_VARIANT(alias) names a std::variant for generated Gleam code.
#pragma once

#include "base/utf8.hpp"
#include "etf/builder.hpp"
#include "etf/cursor.hpp"
#include "etf/type.hpp"

#include <boost/describe/class.hpp>
#include <boost/describe/enum.hpp>
#include <boost/describe/enumerators.hpp>
#include <boost/describe/members.hpp>
#include <boost/mp11/algorithm.hpp>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstddef>
#include <limits>
#include <optional>
#include <stdexcept>
#include <variant>

#define REMORA_DETAIL_DECLARE(T, form, module)                                                               \
  [[maybe_unused]] constexpr ::remora::etf::declaration remora_declaration(T const*) {                       \
    return {::remora::etf::type::kind::form, #T, module};                                                    \
  }
#define REMORA_MAP(T, ...)                                                                                   \
  BOOST_DESCRIBE_STRUCT(T, (), (__VA_ARGS__)) REMORA_DETAIL_DECLARE(T, map_struct, "")
#define REMORA_RECORD(T, ...) BOOST_DESCRIBE_STRUCT(T, (), (__VA_ARGS__)) REMORA_DETAIL_DECLARE(T, record, "")
#define REMORA_ELIXIR_STRUCT(T, module, ...)                                                                 \
  BOOST_DESCRIBE_STRUCT(T, (), (__VA_ARGS__)) REMORA_DETAIL_DECLARE(T, elixir_struct, "Elixir." module)
#define REMORA_ENUM(T, ...) BOOST_DESCRIBE_ENUM(T, __VA_ARGS__) REMORA_DETAIL_DECLARE(T, enumeration, "")
#define REMORA_VARIANT(T)                                                                                    \
  template <>                                                                                                \
  inline constexpr std::string_view remora::etf::variant_name<T> = #T;

namespace remora::etf {

struct declaration {
  type::kind form;
  char const* name;
  char const* module;
};
template <class Variant>
inline constexpr std::string_view variant_name{};

// A struct that contains itself is decoded by recursion, so the caller must not choose the depth.
inline constexpr unsigned struct_depth_max = 256;

// A term does not have the type that decode() was asked for. what() names that type.
class type_mismatch : public std::invalid_argument {
public:
  using std::invalid_argument::invalid_argument;
};

namespace detail {

template <class T, template <class...> class Template>
inline constexpr bool is_a = false;
template <template <class...> class Template, class... Arguments>
inline constexpr bool is_a<Template<Arguments...>, Template> = true;

template <class T, class... Others>
concept one_of = (std::same_as<T, Others> || ...);
template <class T>
concept whole_number = std::integral<T> && !std::same_as<T, bool>;
template <class T>
concept byte_range = one_of<T, base::bytes_view, std::span<std::byte const>, std::vector<std::byte>>;
template <class T>
concept tuple_like = is_a<T, std::tuple> || is_a<T, std::pair>;
template <class T>
concept map_like = requires(T& map, typename T::key_type key, typename T::mapped_type value) {
  map.emplace(std::move(key), std::move(value));
};
template <class T>
concept declared = requires(T const* value) {
  remora_declaration(value);
};
template <class T>
concept declared_enum = declared<T> && std::is_enum_v<T>;
template <class T>
concept buildable = requires(builder& b, T const& value) {
  put(b, value);
};

template <class T>
constexpr declaration declaration_of = remora_declaration(static_cast<T const*>(nullptr));

// `visit` gets an object with the members `name` and `pointer`.
template <class T, class Visit>
void each_field(Visit visit) {
  boost::mp11::mp_for_each<boost::describe::describe_members<T, boost::describe::mod_public>>(visit);
}
template <class T>
constexpr std::size_t field_count =
    boost::mp11::mp_size<boost::describe::describe_members<T, boost::describe::mod_public>>::value;
template <class T, class Field>
using field_type = std::remove_cvref_t<decltype(std::declval<T&>().*Field::pointer)>;

template <class T>
type describe_type(std::vector<std::string>& open);

template <template <class...> class List, class... Parts>
std::vector<type> describe_each(List<Parts...> const*, [[maybe_unused]] std::vector<std::string>& open) {
  return {describe_type<Parts>(open)...};
}

// `open` has the structs that are being described, which ends the recursion for one that contains itself.
template <class T>
type describe_declared(std::vector<std::string>& open) {
  type out{.what = declaration_of<T>.form,
           .name = snake_case(declaration_of<T>.name),
           .module = declaration_of<T>.module};
  if constexpr (std::is_enum_v<T>) {
    boost::mp11::mp_for_each<boost::describe::describe_enumerators<T>>(
        [&](auto one) { out.labels.push_back(snake_case(one.name)); });
  } else if (std::find(open.begin(), open.end(), out.name) == open.end()) {
    open.push_back(out.name);
    each_field<T>([&](auto field) {
      out.labels.emplace_back(field.name);
      out.parts.push_back(describe_type<field_type<T, decltype(field)>>(open));
    });
    open.pop_back();
  }
  return out;
}

template <class T>
constexpr type::kind scalar_kind() {
  using what = type::kind;
  if (std::is_void_v<T>) return what::nothing;
  if (std::same_as<T, std::monostate>) return what::nil;
  if (std::same_as<T, bool>) return what::boolean;
  if (std::floating_point<T>) return what::floating;
  if (one_of<T, std::string, char const*>) return what::text;
  if (std::same_as<T, std::string_view>) return what::borrowed_text;
  if (one_of<T, atom, am>) return what::atom;
  if (std::same_as<T, pid>) return what::pid;
  return std::same_as<T, reference> ? what::reference : what::any;
}

template <class T>
type describe_type([[maybe_unused]] std::vector<std::string>& open) {
  using what = type::kind;
  if constexpr (whole_number<T>)
    return {
        .what = what::integer, .min = std::numeric_limits<T>::min(), .max = std::numeric_limits<T>::max()};
  else if constexpr (byte_range<T>)
    return {.what = what::binary};
  else if constexpr (declared<T>)
    return describe_declared<T>(open);
  else if constexpr (is_a<T, std::vector>)
    return {.what = what::list, .parts = {describe_type<typename T::value_type>(open)}};
  else if constexpr (is_a<T, std::optional>)
    return {.what = what::optional, .parts = {describe_type<typename T::value_type>(open)}};
  else if constexpr (map_like<T>)
    return {
        .what = what::map,
        .parts = {describe_type<typename T::key_type>(open), describe_type<typename T::mapped_type>(open)}};
  else if constexpr (tuple_like<T>)
    return {.what = what::tuple, .parts = describe_each(static_cast<T const*>(nullptr), open)};
  else if constexpr (is_a<T, std::variant>)
    return variant_of(variant_name<T>, describe_each(static_cast<T const*>(nullptr), open));
  else
    return {.what = scalar_kind<T>()};
}

} // namespace detail

template <class T>
type const& type_of() {
  static type const described = [] {
    std::vector<std::string> open;
    return detail::describe_type<T>(open);
  }();
  return described;
}

namespace detail {

// A list of one-byte terms may be meant for large values, so its length alone reserves no more than this.
inline constexpr std::size_t reserve_bytes_max = std::size_t{1} << 20U;

// Each read() returns false if the term has another type. A value is default-constructed and then filled.
class value_reader {
public:
  explicit value_reader(dialect in) : in_(in) {}

  template <class T>
  bool read(view v, T& out) {
    if constexpr (one_of<T, view, term>) { // It has been measured.
      out = T(v);
      return true;
    } else {
      cursor at(v);
      return !v.empty() && read(at, out);
    }
  }

  // After a success, the cursor is behind the term.
  template <class T>
  bool read(cursor& at, T& out) {
    if constexpr (one_of<T, view, term>)
      return read(at.take(), out);
    else if constexpr (std::same_as<T, std::monostate>)
      return skip_nil(at);
    else if constexpr (std::same_as<T, bool>)
      return assign(out, at.take_scalar().boolean());
    else if constexpr (whole_number<T>)
      return read_integer(at.take_scalar(), out);
    else if constexpr (std::floating_point<T>)
      return read_float(at.take_scalar(), out);
    else if constexpr (std::same_as<T, std::string>)
      return read_text(at, out);
    else if constexpr (std::same_as<T, std::string_view> || byte_range<T>)
      return read_binary(at, out);
    else if constexpr (std::same_as<T, atom>)
      return assign(out, at.take_scalar().atom_text());
    else if constexpr (std::same_as<T, pid>)
      return assign(out, at.take_scalar().as_pid());
    else if constexpr (std::same_as<T, reference>)
      return assign(out, at.take_scalar().as_reference());
    else if constexpr (declared_enum<T>)
      return read_enum(at.take_scalar(), out);
    else if constexpr (declared<T>)
      return read_struct(at, out);
    else if constexpr (is_a<T, std::vector>)
      return read_list(at, out);
    else if constexpr (is_a<T, std::optional>)
      return read_optional(at, out);
    else if constexpr (map_like<T>)
      return read_map(at, out);
    else if constexpr (tuple_like<T>)
      return read_tuple(at, out, std::make_index_sequence<std::tuple_size_v<T>>());
    else if constexpr (is_a<T, std::variant>)
      return read_variant(at, out, std::make_index_sequence<std::variant_size_v<T>>());
    else {
      static_assert(sizeof(T) == 0, "remora cannot make this type from a term: declare it with REMORA_MAP, "
                                    "REMORA_RECORD or REMORA_ENUM, or take an etf::view.");
      return false;
    }
  }

  // After read() has failed for a term of this type.
  std::string mismatch(type const& whole) const {
    if (wrong_type_ == nullptr || wrong_field_.empty()) return "expected " + erlang_spec(whole, in_);
    return "expected " + erlang_spec(*wrong_type_, in_) + " in the field " + wrong_field_;
  }

private:
  template <class T, class Found>
  static bool assign(T& out, std::optional<Found> found) {
    if (found) out = T(std::move(*found));
    return found.has_value();
  }

  static bool skip_nil(cursor& at) { return at.skip_atom("nil") || at.skip_atom("undefined"); }

  template <class T>
  static void reserve(T& out, std::size_t count) {
    if constexpr (requires { out.reserve(count); })
      out.reserve(std::min(count, reserve_bytes_max / sizeof(typename T::value_type)));
  }

  static bool read_text(cursor& at, std::string& out) {
    auto const bytes = at.take_binary();
    if (!bytes) return assign(out, at.take().text(std::numeric_limits<std::int32_t>::max()));
    if (!base::is_utf8(base::as_text(*bytes))) return false;
    out = std::string(base::as_text(*bytes)); // The constructor is faster than assign().
    return true;
  }

  template <class T>
  static bool read_integer(view v, T& out) {
    using limits = std::numeric_limits<T>;
    if constexpr (limits::is_signed) {
      auto const value = v.integer();
      return value >= std::int64_t{limits::min()} && value <= std::int64_t{limits::max()} &&
             assign(out, value);
    } else {
      auto const value = v.unsigned_integer();
      return value <= std::uint64_t{limits::max()} && assign(out, value);
    }
  }

  template <class T>
  static bool read_float(view v, T& out) {
    auto const value = v.floating();
    if (!value) return assign(out, v.integer());
    return std::abs(*value) <= std::numeric_limits<T>::max() && assign(out, value);
  }

  template <class T>
  static bool read_binary(cursor& at, T& out) {
    auto const bytes = at.take_binary();
    if (!bytes) return false;
    auto const* const first = reinterpret_cast<typename T::value_type const*>(bytes->data());
    out = T(first, first + bytes->size());
    return true;
  }

  template <class T>
  static bool read_enum(view v, T& out) {
    bool found = false;
    auto label = type_of<T>().labels.begin();
    boost::mp11::mp_for_each<boost::describe::describe_enumerators<T>>([&](auto one) {
      if (v.is_atom(*label++)) found = assign(out, std::optional(one.value));
    });
    return found;
  }

  template <class T>
  bool read_struct(cursor& at, T& out) {
    if (depth_ == struct_depth_max) return false;
    ++depth_;
    bool const is_record = in_ == dialect::gleam || declaration_of<T>.form == type::kind::record;
    bool const fits = is_record ? read_record(at, out) : read_fields(at, out);
    --depth_;
    return fits;
  }

  template <class T>
  bool read_record(cursor& at, T& out) {
    bool fits = at.enter_tuple(field_count<T> + 1) && at.skip_atom(type_of<T>().name);
    each_field<T>([&](auto field) { fits = fits && this->read_field(field.name, &at, out.*field.pointer); });
    return fits;
  }

  // The fields are read in the order of their declaration, so that an error does not depend on the order of the keys.
  template <class T>
  bool read_fields(cursor& at, T& out) {
    auto const count = at.enter_map();
    if (!count) return false;
    std::array<std::optional<cursor>, field_count<T>> values;
    bool fits = declaration_of<T>.form != type::kind::elixir_struct;
    for (std::uint32_t i = 0; i < *count; ++i) {
      auto const key = at.take().atom_text();
      auto value = values.begin();
      each_field<T>([&](auto field) {
        if (key == field.name) *value = at;
        ++value;
      });
      auto const taken = at.take();
      fits = fits || (key == "__struct__" && taken.is_atom(declaration_of<T>.module));
    }
    auto next = values.begin();
    each_field<T>([&](auto field) {
      auto& value = *next++;
      if (fits && (value || !is_a<field_type<T, decltype(field)>, std::optional>))
        fits = this->read_field(field.name, value ? &*value : nullptr, out.*field.pointer);
    });
    return fits;
  }

  template <class T>
  bool read_field(char const* name, cursor* at, T& out) {
    if (at != nullptr && read(*at, out)) return true;
    note_wrong_field(name, type_of<T>());
    return false;
  }

  void note_wrong_field(char const* name, type const& expected) {
    if (wrong_field_.empty()) wrong_type_ = &expected;
    wrong_field_ = wrong_field_.empty() ? name : name + ("." + wrong_field_);
  }

  // ei's users often encode a list cell by cell, so a tail may be a list.
  template <class T>
  bool read_list(cursor& at, T& out) {
    out.clear();
    while (auto const count = at.enter_list()) {
      if (out.empty()) reserve(out, *count);
      for (std::uint32_t i = 0; i < *count; ++i)
        if (!read_item(at, out)) return false;
    }
    if (at.skip_nil()) return true;
    auto string = at.take_scalar().list();
    if (!string) return false;
    if (out.empty()) reserve(out, string->left());
    while (auto const character = string->next())
      if (cursor item(*character); !read_item(item, out)) return false;
    return true;
  }

  template <class T>
  bool read_item(cursor& at, T& out) {
    if constexpr (std::same_as<typename T::value_type, bool>) {
      bool value = false;
      if (!read(at, value)) return false;
      out.push_back(value);
      return true;
    } else {
      return read(at, out.emplace_back());
    }
  }

  template <class T>
  bool read_optional(cursor& at, std::optional<T>& out) {
    out.reset();
    if (in_ != dialect::gleam) return skip_nil(at) || read(at, out.emplace());
    return at.skip_atom("none") || (at.enter_tuple(2) && at.skip_atom("some") && read(at, out.emplace()));
  }

  // Two keys that become equal, such as "a" and <<"a">>, would lose a value.
  template <class T>
  bool read_map(cursor& at, T& out) {
    auto const count = at.enter_map();
    if (!count) return false;
    out.clear();
    reserve(out, *count);
    for (std::uint32_t i = 0; i < *count; ++i) {
      typename T::key_type key{};
      typename T::mapped_type value{};
      if (!read(at, key) || !read(at, value)) return false;
      out.emplace(std::move(key), std::move(value));
    }
    return out.size() == *count;
  }

  template <class T, std::size_t... I>
  bool read_tuple(cursor& at, [[maybe_unused]] T& out, std::index_sequence<I...>) {
    return at.enter_tuple(sizeof...(I)) && (read(at, std::get<I>(out)) && ...);
  }

  template <class T, std::size_t... I>
  bool read_variant(cursor& at, T& out, std::index_sequence<I...>) {
    if (in_ != dialect::gleam) return (read_alternative(at, out.template emplace<I>()) || ...);
    cursor bare(view(base::as_bytes("w\3nil")));
    auto& value = at.enter_tuple(2) ? at : bare;
    auto const tag = at.take_scalar();
    return ((tag.is_atom(type_of<T>().labels[I]) && read(value, out.template emplace<I>())) || ...);
  }

  template <class T>
  bool read_alternative(cursor& at, T& out) {
    auto const begin = at;
    if (read(at, out)) return true;
    at = begin;
    wrong_field_.clear(); // An alternative that does not fit is no wrong field.
    return false;
  }

  dialect in_;
  unsigned depth_ = 0;
  std::string wrong_field_; // outer.inner
  type const* wrong_type_ = nullptr;
};

class value_writer {
public:
  value_writer(builder& out, dialect in) : out_(out), in_(in) {}

  template <class T>
  void write(T const& value) {
    if constexpr (std::same_as<T, std::monostate>)
      out_.atom(in_ == dialect::erlang ? "undefined" : "nil");
    else if constexpr (byte_range<T>)
      out_.binary(base::bytes_view(reinterpret_cast<std::uint8_t const*>(value.data()), value.size()));
    else if constexpr (one_of<T, std::string, std::string_view, char const*>)
      write_text(value);
    else if constexpr (declared_enum<T>)
      write_enum(value);
    else if constexpr (declared<T>)
      write_struct(value);
    else if constexpr (is_a<T, std::vector>)
      write_list(value);
    else if constexpr (is_a<T, std::optional>)
      write_optional(value);
    else if constexpr (map_like<T>)
      write_map(value);
    else if constexpr (tuple_like<T>)
      write_tuple(value);
    else if constexpr (is_a<T, std::variant>)
      write_variant(value);
    else if constexpr (buildable<T>)
      put(out_, value);
    else
      static_assert(sizeof(T) == 0, "remora cannot make a term from this type: declare it with REMORA_MAP, "
                                    "REMORA_RECORD or REMORA_ENUM, or return an etf::term.");
  }

private:
  // Gleam relies on every String being UTF-8.
  void write_text(std::string_view text) {
    if (in_ == dialect::gleam && !base::is_utf8(text)) throw invalid_term("a string is not UTF-8");
    out_.binary(text);
  }

  template <class T>
  void write_enum(T value) {
    std::string const* found = nullptr;
    auto const* label = type_of<T>().labels.data();
    boost::mp11::mp_for_each<boost::describe::describe_enumerators<T>>([&](auto one) {
      if (found == nullptr && one.value == value) found = label;
      ++label;
    });
    if (found == nullptr) throw invalid_term("a value of the enum " + type_of<T>().name + " has no name");
    out_.atom(*found);
  }

  template <class T>
  void write_struct(T const& value) {
    auto const& described = type_of<T>();
    bool const is_record = in_ == dialect::gleam || described.what == type::kind::record;
    if (is_record)
      out_.tuple(described.parts.size() + 1).atom(described.name);
    else if (described.what == type::kind::elixir_struct)
      out_.map(described.parts.size() + 1).atom("__struct__").atom(described.module);
    else
      out_.map(described.parts.size());
    each_field<T>([&](auto field) {
      if (!is_record) out_.atom(field.name);
      this->write(value.*field.pointer);
    });
  }

  template <class T>
  void write_list(T const& items) {
    out_.list(items.size());
    for (typename T::const_reference item : items) write(item);
    out_.nil();
  }

  template <class T>
  void write_optional(std::optional<T> const& value) {
    if (in_ == dialect::gleam) (value ? out_.tuple(2) : out_).atom(value ? "some" : "none");
    if (value)
      write(*value);
    else if (in_ != dialect::gleam)
      write(std::monostate());
  }

  template <class T>
  void write_map(T const& map) {
    out_.map(map.size());
    for (auto const& [key, value] : map) {
      write(key);
      write(value);
    }
  }

  template <class T>
  void write_tuple(T const& parts) {
    out_.tuple(std::tuple_size_v<T>);
    std::apply([&](auto const&... part) { (this->write(part), ...); }, parts);
  }

  template <class T>
  void write_variant(T const& value) {
    if (in_ == dialect::gleam && !value.valueless_by_exception()) {
      auto const& described = type_of<T>();
      bool const is_bare = described.parts[value.index()].what == type::kind::nil;
      (is_bare ? out_ : out_.tuple(2)).atom(described.labels[value.index()]);
      if (is_bare) return;
    }
    std::visit([&](auto const& alternative) { this->write(alternative); }, value);
  }

  builder& out_;
  dialect in_;
};

// Source is a view or a cursor.
template <class T, class Source>
T decode_from(Source source, dialect in) {
  T out{};
  value_reader reader(in);
  if (!reader.read(source, out)) throw type_mismatch(reader.mismatch(type_of<T>()));
  return out;
}

} // namespace detail

// Throws type_mismatch. Views in the result point into the term.
template <class T>
T decode(view v, dialect in = dialect::erlang) {
  return detail::decode_from<T>(v, in);
}

// Throws invalid_term.
template <class T>
term encode(T const& value, dialect in = dialect::erlang) {
  builder out;
  detail::value_writer(out, in).write(value);
  return out.take();
}

} // namespace remora::etf
