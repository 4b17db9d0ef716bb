#include "etf/type.hpp"

#include "etf/builder.hpp"
#include "etf/print.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>

namespace remora::etf {

namespace {

std::string short_name(type const& t) {
  using what = type::kind;
  switch (t.what) {
  case what::nothing:
  case what::nil: return "nil";
  case what::boolean: return "bool";
  case what::integer: return "int";
  case what::floating: return "float";
  case what::text:
  case what::borrowed_text: return "string";
  case what::binary: return "bytes";
  case what::atom: return "atom";
  case what::pid: return "pid";
  case what::reference: return "reference";
  case what::list: return short_name(t.parts[0]) + "_list";
  case what::map: return "dict";
  case what::tuple: return "tuple";
  case what::optional: return "optional_" + short_name(t.parts[0]);
  case what::any: return "term";
  default: return t.name;
  }
}

std::string map_spec(type const& t, std::vector<std::string> const& parts) {
  std::vector<std::string> pairs;
  if (t.what == type::kind::elixir_struct) pairs.push_back("'__struct__' := " + erlang_atom(t.module));
  for (std::size_t i = 0; i < parts.size(); ++i)
    pairs.push_back(fmt::format("{} {} {}", erlang_atom(t.labels[i]),
                                t.parts[i].what == type::kind::optional ? "=>" : ":=", parts[i]));
  return fmt::format("#{{{}}}", fmt::join(pairs, ", "));
}

} // namespace

std::string snake_case(std::string_view cpp_name) {
  cpp_name.remove_prefix(cpp_name.rfind(':') + 1);
  std::string out;
  auto const at = [&](std::size_t i) {
    return i < cpp_name.size() ? static_cast<unsigned char>(cpp_name[i]) : 0;
  };
  for (std::size_t i = 0; i < cpp_name.size(); ++i) {
    bool const ends_acronym = std::isupper(at(i - 1)) != 0 && std::islower(at(i + 1)) != 0;
    if (std::isupper(at(i)) != 0 && (std::islower(at(i - 1)) != 0 || ends_acronym)) out += '_';
    out += std::isalnum(at(i)) != 0 ? static_cast<char>(std::tolower(at(i))) : '_';
  }
  return out;
}

std::string erlang_atom(std::string_view text) { return print_atom(text); }

type variant_of(std::string_view name, std::vector<type> alternatives) {
  std::vector<std::string> names;
  for (auto const& one : alternatives) {
    auto const own = short_name(one);
    bool const taken = std::find(names.begin(), names.end(), own) != names.end();
    names.push_back(taken ? fmt::format("{}{}", own, names.size() + 1) : own);
  }
  type out{.what = type::kind::variant, .name = snake_case(name), .parts = std::move(alternatives)};
  if (name.empty()) out.name = fmt::format("{}", fmt::join(names, "_or_"));
  for (auto const& own : names) out.labels.push_back(out.name + "_" + own);
  return out;
}

std::string erlang_spec(type const& t, dialect in, bool is_result) {
  using what = type::kind;
  std::string nil = in == dialect::erlang ? "undefined" : "nil";
  std::vector<std::string> parts;
  for (auto const& part : t.parts) parts.push_back(erlang_spec(part, in, is_result));
  switch (t.what) {
  case what::any: return "term()";
  case what::nothing: return "ok";
  case what::nil: return nil;
  case what::boolean: return "boolean()";
  case what::integer: return fmt::format("{}..{}", t.min, t.max);
  case what::floating: return is_result ? "float()" : "number()";
  case what::text: return is_result ? "binary()" : "unicode:chardata()";
  case what::borrowed_text:
  case what::binary: return "binary()";
  case what::atom: return "atom()";
  case what::pid: return "pid()";
  case what::reference: return "reference()";
  case what::list: return fmt::format("[{}]", parts[0]);
  case what::map: return fmt::format("#{{{} => {}}}", parts[0], parts[1]);
  case what::tuple: return fmt::format("{{{}}}", fmt::join(parts, ", "));
  case what::optional: return fmt::format("{} | {}", parts[0], nil);
  case what::variant: return fmt::format("{}", fmt::join(parts, " | "));
  case what::enumeration:
    for (auto const& label : t.labels) parts.push_back(erlang_atom(label));
    return fmt::format("{}", fmt::join(parts, " | "));
  case what::map_struct:
  case what::elixir_struct: return parts.empty() ? "map()" : map_spec(t, parts);
  case what::record:
    return parts.empty() ? "tuple()" : fmt::format("{{{}, {}}}", erlang_atom(t.name), fmt::join(parts, ", "));
  }
  return "term()";
}

} // namespace remora::etf
