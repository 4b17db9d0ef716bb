#include "node/functions.hpp"

#include <fmt/format.h>

namespace remora::node {

etf::dialect dialect_of(std::string_view module) {
  return module.starts_with("Elixir.") ? etf::dialect::elixir : etf::dialect::erlang;
}

void functions::add(function_signature described, std::function<native_function(etf::dialect)> const& make,
                    bool is_immediate) {
  key at{described.module, described.name, described.arguments.size()};
  auto plain = make(dialect_of(at.module));
  auto const earlier = table_.find(at);
  bool const is_duplicate = earlier != table_.end() && !earlier->second.is_built_in;
  table_.insert_or_assign(std::move(at), entry{std::move(described), std::move(plain),
                                               make(etf::dialect::gleam), is_immediate, is_duplicate});
}

void functions::add(std::string_view module, std::string_view name, std::size_t arity, native_function f) {
  auto const shared = std::make_shared<native_function>(std::move(f)); // It may have state.
  add({std::string(module), std::string(name), std::vector<etf::type>(arity), {}},
      [&](etf::dialect) -> native_function {
        return [shared](self me, etf::term arguments) { return (*shared)(me, std::move(arguments)); };
      });
}

native_function const* functions::find(std::string_view module, std::string_view name,
                                       std::size_t arity) const {
  auto const* const found = find_entry(module, name, arity);
  if (found == nullptr) return nullptr;
  return module.starts_with(gleam_prefix) ? &found->for_gleam : &found->plain;
}

bool functions::is_immediate(std::string_view module, std::string_view name, std::size_t arity) const {
  auto const* const found = find_entry(module, name, arity);
  return found != nullptr && found->is_immediate;
}

functions::entry const* functions::find_entry(std::string_view module, std::string_view name,
                                              std::size_t arity) const {
  if (module.starts_with(gleam_prefix)) module.remove_prefix(gleam_prefix.size());
  auto const found = table_.find(borrowed_key{module, name, arity});
  return found != table_.end() ? &found->second : nullptr;
}

std::vector<std::string> functions::names() const {
  std::vector<std::string> out;
  for (auto const& [k, f] : table_) out.push_back(fmt::format("{}:{}/{}", k.module, k.name, k.arity));
  return out;
}

std::vector<function_signature> functions::signatures() const {
  std::vector<function_signature> out;
  for (auto const& [k, f] : table_) out.push_back(f.described);
  return out;
}

void functions::mark_built_in() {
  for (auto& [k, f] : table_) f.is_built_in = true;
}

std::string functions::describe_duplicates() const {
  std::string out;
  for (auto const& [k, f] : table_)
    if (f.is_duplicate && !f.is_built_in)
      out += fmt::format("{}:{}/{} was added twice; ", k.module, k.name, k.arity);
  return out.empty() ? out : out + "functions must differ in name or arity";
}

etf::term functions::trace(std::string_view module, std::string_view name, etf::view arguments,
                           etf::view cause) const {
  auto const arity = arguments.list()->left();
  auto const* const found = find_entry(module, name, arity);
  if (!hides_all_arguments_ && (found == nullptr || found->is_built_in))
    return stack_trace(module, name, arguments, cause);
  // Callers recognise a missing function by a list of arguments, so it gets placeholders.
  auto const hidden = found == nullptr ? etf::atoms(std::vector<std::string>(arity, "_")) : etf::make(arity);
  return stack_trace(module, name, hidden, cause);
}

} // namespace remora::node
