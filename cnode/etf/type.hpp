// Describes the C++ type of an argument or result at run time, for error messages and generated bindings.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace remora::etf {

// The language of the caller. It decides the terms for optional values, variants and structs (etf/convert.hpp).
enum class dialect : std::uint8_t { erlang, elixir, gleam };

struct type {
  enum class kind : std::uint8_t {
    any,
    nothing, // void
    nil,     // std::monostate
    boolean,
    integer,
    floating,
    text,
    borrowed_text,
    binary,
    atom,
    pid,
    reference,
    list,
    map,
    tuple,
    optional,
    variant,
    enumeration,
    map_struct,
    record,
    elixir_struct,
  };
  kind what = kind::any;
  std::string name{};                // of a struct, enum or variant, in snake case
  std::string module{};              // of an Elixir struct, as its atom
  std::vector<type> parts{};         // Elements, key and value, alternatives or fields. None inside itself.
  std::vector<std::string> labels{}; // Field names, enumerators, or the Gleam tags of the alternatives.
  std::int64_t min = 0;              // of an integer
  std::uint64_t max = 0;
};

std::string snake_case(std::string_view cpp_name); // Without its namespaces.
std::string erlang_atom(std::string_view text);    // Quoted where Erlang needs it.

// Names the variant after its alternatives if `name` is empty.
type variant_of(std::string_view name, std::vector<type> alternatives);

// As Erlang's type syntax has it: [#{id := 0..255, name => binary() | undefined}]. A result has one
// spelling where an argument may have several.
std::string erlang_spec(type const& t, dialect in = dialect::erlang, bool is_result = false);

} // namespace remora::etf
