#include "cli/bindings.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <map>
#include <set>

namespace remora::cli {

namespace {

using function_list = std::vector<node::function_signature>;

std::string gleam_name(std::string_view name) {
  static std::set<std::string_view> const keywords = {
      "as",   "assert", "auto", "case",   "const", "delegate", "derive", "echo",
      "else", "fn",     "if",   "import", "let",   "macro",    "opaque", "panic",
      "pub",  "test",   "todo", "type",   "use",   "implement"};
  auto out = etf::snake_case(name);
  if (out.empty() || std::islower(static_cast<unsigned char>(out[0])) == 0) out.insert(0, "x");
  return keywords.contains(out) ? out + "_" : out;
}

// A function keeps its name unless another has it. Then its module tells them apart, and failing that its arity.
std::vector<std::string> binding_names(function_list const& all, etf::dialect language) {
  bool const overloads = language != etf::dialect::gleam;
  std::vector<std::string> out;
  std::set<std::pair<std::string, std::size_t>> taken;
  for (auto const& f : all) {
    auto const has_rival = [&](bool same_module) {
      return std::any_of(all.begin(), all.end(), [&](auto const& other) {
        return &other != &f && other.name == f.name && (other.module == f.module) == same_module;
      });
    };
    auto name = etf::snake_case(f.name);
    if (has_rival(false)) name.insert(0, etf::snake_case(f.module) + "_");
    if (has_rival(true) && !overloads) name += fmt::format("_{}", f.arguments.size());
    if (!overloads) name = gleam_name(name);
    // The Erlang compiler defines these two. The service is one more argument.
    if ((name == "module_info" && f.arguments.empty()) || (name == "record_info" && f.arguments.size() == 1))
      throw std::runtime_error(fmt::format("every module has a function {} already; rename yours", name));
    if (!taken.emplace(name, overloads ? f.arguments.size() : 0).second)
      throw std::runtime_error(fmt::format("two functions would be called {}; rename one", name));
    out.push_back(std::move(name));
  }
  return out;
}

std::string gleam_string(std::string_view text) {
  std::string out = "\"";
  for (char const c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + '"';
}

// Gleam makes a constructor's atom from its name, so the atom must survive the way there and back.
std::string gleam_constructor(std::string const& atom) {
  std::string out;
  bool begins_word = true;
  for (char const next : atom) {
    auto const c = static_cast<unsigned char>(next);
    if (begins_word && std::islower(c) == 0) break;
    if (c != '_') out += static_cast<char>(begins_word ? std::toupper(c) : c);
    begins_word = c == '_';
  }
  if (begins_word)
    throw std::runtime_error(fmt::format(
        "Gleam has no constructor for the name {}; each of its words must begin with a letter", atom));
  return out;
}

// Different C++ names can have the same spelling in snake case, or after a keyword is escaped.
void require_distinct_labels(etf::type const& t, etf::dialect language) {
  bool const has_gleam_fields = language == etf::dialect::gleam && t.what != etf::type::kind::enumeration;
  std::set<std::string> seen;
  for (auto const& label : t.labels)
    if (auto const name = has_gleam_fields ? gleam_name(label) : label; !seen.insert(name).second)
      throw std::runtime_error(fmt::format("two members of {} would be called {}; rename one", t.name, name));
  for (auto const& part : t.parts) require_distinct_labels(part, language);
}

void require_distinct_labels(function_list const& functions, etf::dialect language) {
  for (auto const& f : functions) {
    require_distinct_labels(f.result, language);
    for (auto const& argument : f.arguments) require_distinct_labels(argument, language);
  }
}

// Collects the imports and definitions that the types of a module need.
class gleam_types {
public:
  std::string name_of(etf::type const& t) {
    using what = etf::type::kind;
    std::vector<std::string> parts;
    for (auto const& part : t.parts) parts.push_back(name_of(part));
    switch (t.what) {
    case what::any: return imported("gleam/dynamic", "dynamic.Dynamic");
    case what::nothing:
    case what::nil: return "Nil";
    case what::boolean: return "Bool";
    case what::integer: return "Int";
    case what::floating: return "Float";
    case what::text:
    case what::borrowed_text: return "String";
    case what::binary: return "BitArray";
    case what::atom: return imported("gleam/erlang/atom", "atom.Atom");
    case what::pid: return imported("gleam/erlang/process", "process.Pid");
    case what::reference: return imported("gleam/erlang/reference", "reference.Reference");
    case what::list: return fmt::format("List({})", parts[0]);
    case what::map: return imported("gleam/dict", fmt::format("dict.Dict({})", fmt::join(parts, ", ")));
    case what::tuple: return fmt::format("#({})", fmt::join(parts, ", "));
    case what::optional: return imported("gleam/option", fmt::format("option.Option({})", parts[0]));
    default: return defined(t, parts);
    }
  }

  std::string text() const {
    std::string out;
    for (auto const& module : imports_) out += fmt::format("import {}\n", module);
    for (auto const& [name, body] : definitions_) out += fmt::format("\npub type {} {{\n{}}}\n", name, body);
    return out;
  }

private:
  std::string imported(std::string module, std::string name) {
    imports_.insert(std::move(module));
    return name;
  }

  std::string defined(etf::type const& t, std::vector<std::string> const& parts) {
    static std::set<std::string_view> const prelude = {"Bool", "BitArray", "Float",  "Int",
                                                       "List", "Nil",      "Result", "String"};
    auto name = gleam_constructor(t.name);
    if (t.labels.empty()) return name; // A struct inside itself is defined by the outer one.
    bool const is_choice = t.what == etf::type::kind::variant || t.what == etf::type::kind::enumeration;
    std::string body;
    std::vector<std::string> fields;
    for (std::size_t i = 0; i < t.labels.size(); ++i) {
      if (!is_choice)
        fields.push_back(fmt::format("{}: {}", gleam_name(t.labels[i]), parts[i]));
      else if (parts.empty() || t.parts[i].what == etf::type::kind::nil)
        body += fmt::format("  {}\n", constructor(t.labels[i], name));
      else
        body += fmt::format("  {}({})\n", constructor(t.labels[i], name), parts[i]);
    }
    if (!is_choice) body = fmt::format("  {}({})\n", constructor(t.name, name), fmt::join(fields, ", "));
    if (definitions_.try_emplace(name, body).first->second != body || prelude.contains(name))
      throw std::runtime_error(fmt::format("two types would be called {} in Gleam; rename one", name));
    return name;
  }

  std::string constructor(std::string const& atom, std::string const& type) {
    auto name = gleam_constructor(atom);
    if (auto const& owner = constructors_.try_emplace(name, type).first->second; owner != type)
      throw std::runtime_error(fmt::format(
          "the Gleam types {} and {} would both have a constructor {}; rename one", owner, type, name));
    return name;
  }

  std::set<std::string> imports_{"remora/native"};
  std::map<std::string, std::string> definitions_;
  std::map<std::string, std::string> constructors_;
};

} // namespace

std::string gleam_module(std::string_view program, function_list const& functions) {
  require_distinct_labels(functions, etf::dialect::gleam);
  gleam_types types;
  std::string text;
  auto const names = binding_names(functions, etf::dialect::gleam);
  for (std::size_t i = 0; i < functions.size(); ++i) {
    auto const& f = functions[i];
    std::string parameters = "  service: native.Service,\n";
    std::vector<std::string> arguments;
    for (auto const& argument : f.arguments) {
      arguments.push_back(fmt::format("arg{}", arguments.size() + 1));
      parameters += fmt::format("  {}: {},\n", arguments.back(), types.name_of(argument));
    }
    text += fmt::format("\npub fn {}(\n{}) -> Result({}, native.CallError) {{\n"
                        "  native.call_unchecked(service, {}, {}, #({}))\n}}\n",
                        names[i], parameters, types.name_of(f.result), gleam_string(f.module),
                        gleam_string(f.name), fmt::join(arguments, ", "));
  }
  return fmt::format("//// Generated by `{} --describe gleam`. Do not edit.\n\n{}{}", program, types.text(),
                     text);
}

std::string erlang_module(std::string_view program, function_list const& functions) {
  require_distinct_labels(functions, etf::dialect::erlang);
  std::vector<std::string> exports;
  std::string text;
  auto const names = binding_names(functions, etf::dialect::erlang);
  for (std::size_t i = 0; i < functions.size(); ++i) {
    auto const& f = functions[i];
    auto const name = etf::erlang_atom(names[i]);
    auto const in = node::dialect_of(f.module);
    std::vector<std::string> specs{"remora_native:service()"};
    std::vector<std::string> variables{"Service"};
    for (auto const& argument : f.arguments) {
      variables.push_back(fmt::format("Arg{}", specs.size()));
      specs.push_back(etf::erlang_spec(argument, in));
    }
    exports.push_back(fmt::format("{}/{}", name, specs.size()));
    text += fmt::format(
        "\n-spec {0}({1}) -> {2}.\n{0}({3}) ->\n    remora_native:call(Service, {4}, {5}, [{6}]).\n", name,
        fmt::join(specs, ", "), etf::erlang_spec(f.result, in, true), fmt::join(variables, ", "),
        etf::erlang_atom(f.module), etf::erlang_atom(f.name),
        fmt::join(variables.begin() + 1, variables.end(), ", "));
  }
  return fmt::format(
      "%%% Generated by `{} --describe erlang'. Do not edit.\n-module({}).\n\n-export([{}]).\n{}", program,
      etf::erlang_atom(etf::snake_case(program)), fmt::join(exports, ", "), text);
}

} // namespace remora::cli
