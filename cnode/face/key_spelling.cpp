#include "face/key_spelling.hpp"

#include "base/text_file.hpp"
#include "base/utf8.hpp"
#include "etf/builder.hpp"
#include "etf/parse.hpp"
#include "etf/print.hpp"
#include "etf/scan.hpp"
#include "etf/syntax.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <optional>
#include <string>

namespace remora::face {

namespace {

constexpr std::size_t key_depth_max = 64;
constexpr etf::parse_limits key_limits{};

enum class dialect : std::uint8_t { elixir, gleam };

std::string charlist_text(std::string_view utf8) {
  std::string out = "\"";
  for (char const c : utf8) out += c == '"' || c == '\\' ? std::string{'\\', c} : std::string{c};
  return out + "\"";
}

// Rewrites a literal of Elixir or Gleam in Erlang's syntax, which etf::parse then checks. Both
// dialects take bare atoms too, because people mix the languages: {user, "bob"}.
class literal_rewriter : private etf::scanner {
public:
  literal_rewriter(std::string_view text, dialect of) : scanner(text, key_limits), dialect_(of) {}

  std::optional<std::string> rewrite() {
    return value(0) && at_end() ? std::optional(std::move(out_)) : std::nullopt;
  }

private:
  using reader = bool (literal_rewriter::*)(std::size_t depth);

  bool write(std::string_view text) {
    out_ += text;
    return true;
  }
  void skip_blanks() { skip(std::min(rest().find_first_not_of(" \t\r\n"), rest().size())); }
  // The scanner's accept() would read Elixir's % as a comment.
  bool take(std::string_view token) {
    skip_blanks();
    if (!rest().starts_with(token)) return false;
    skip(token.size());
    return true;
  }
  std::string_view take_run(std::string_view also) {
    auto const text = rest();
    for (skip(name_size()); rest().substr(0, 1).find_first_of(also) == 0; skip(name_size())) skip(1);
    return text.substr(0, text.size() - rest().size());
  }

  bool value(std::size_t depth) {
    if (++depth > key_depth_max) return false;
    if (take("{")) return write("{") && items("}", &literal_rewriter::value, depth) && write("}");
    if (take("#(")) return write("{") && items(")", &literal_rewriter::value, depth) && write("}");
    if (take("[")) return write("[") && items("]", &literal_rewriter::element, depth) && write("]");
    if (take("%{") || take("#{"))
      return write("#{") && items("}", &literal_rewriter::pair, depth) && write("}");
    if (take("<<")) return write("<<") && items(">>", &literal_rewriter::segment, depth) && write(">>");
    if (take(":")) return atom();
    if (next_is('"')) return write("<<") && segment(depth) && write(">>");
    if (next_is('\'') || take("~c")) return charlist();
    if (next_is_digit() || next_is_sign()) return number();
    if (!etf::between(peek(), 'A', 'Z')) return atom();
    return dialect_ == dialect::gleam ? constructor(depth) : module_name();
  }

  bool items(std::string_view closer, reader item, std::size_t depth) {
    for (bool is_first = true; !take(closer); is_first = false) {
      if (!(is_first || write(",")) || !(this->*item)(depth)) return false;
      if (!take(",")) return take(closer);
    }
    return true;
  }

  // It takes the `name:` of a keyword list or a map, if one comes next.
  std::optional<std::string> take_keyword() {
    skip_blanks();
    auto const name = rest().substr(0, name_size());
    if (name.empty() || !rest().substr(name.size()).starts_with(':')) return std::nullopt;
    skip(name.size() + 1);
    return etf::print_atom(name);
  }

  bool element(std::size_t depth) {
    auto const name = take_keyword();
    return name ? write("{" + *name + ",") && value(depth) && write("}") : value(depth);
  }

  bool pair(std::size_t depth) {
    auto const name = take_keyword();
    return (name ? write(*name) : value(depth) && take("=>")) && write("=>") && value(depth);
  }

  bool segment(std::size_t /*depth*/) {
    skip_blanks();
    if (!next_is('"')) return number();
    auto const bytes = take_quoted();
    if (!bytes) return false;
    write("\"");
    for (char const c : *bytes) write(fmt::format("\\x{{{:x}}}", static_cast<unsigned char>(c)));
    return write("\"");
  }

  bool number() {
    if (take("-")) write("-");
    if (!next_is_digit()) return false;
    return write(take("0x") ? "16#" : take("0o") ? "8#" : take("0b") ? "2#" : "") && write(take_run(".+-"));
  }

  bool atom() {
    auto const name = next_is('"') ? take_quoted() : std::optional<std::string>(take_run("?!"));
    return name && !name->empty() && base::is_utf8(*name) && write(etf::print_atom(*name));
  }

  bool charlist() {
    auto const text = next_is('"') || next_is('\'') ? take_quoted() : std::nullopt;
    return text && base::is_utf8(*text) && write(charlist_text(*text));
  }

  bool module_name() {
    take("Elixir.");
    return write(etf::print_atom(fmt::format("Elixir.{}", take_run("."))));
  }

  // UserId(7) is {user_id, 7}, and Lobby is lobby.
  bool constructor(std::size_t depth) {
    std::string name;
    for (char const c : take_run("")) {
      bool const is_upper = c >= 'A' && c <= 'Z';
      if (is_upper && !name.empty()) name += '_';
      name += is_upper ? static_cast<char>(c - 'A' + 'a') : c;
    }
    if (!take("(")) return write(etf::print_atom(name));
    return write("{" + etf::print_atom(name) + ",") && items(")", &literal_rewriter::value, depth) &&
           write("}");
  }

  std::optional<std::string> take_quoted() {
    char const quote = rest().front();
    std::string bytes;
    for (skip(1); !at_end() && !next_is(quote);) {
      char const c = rest().front();
      skip(1);
      if (c != '\\')
        bytes += c;
      else if (!unescape(bytes))
        return std::nullopt;
    }
    if (at_end()) return std::nullopt;
    skip(1);
    return bytes;
  }

  // Unlike in Erlang, \xFF is a byte.
  bool unescape(std::string& bytes) {
    constexpr std::string_view letters = "abdefnrstv0";
    constexpr std::string_view meanings{"\a\b\x7f\x1b\f\n\r \t\v\0", letters.size()};
    if (at_end()) return false;
    char const c = rest().front();
    skip(1);
    if (c != 'x' && c != 'u') {
      auto const found = letters.find(c);
      bytes += found == std::string_view::npos ? c : meanings[found];
      return true;
    }
    bool const has_braces = take("{");
    auto const digits = rest().substr(0, has_braces ? rest().find('}') : c == 'x' ? 2 : 4);
    std::uint32_t code = 0;
    auto const [end, failure] = std::from_chars(digits.data(), digits.data() + digits.size(), code, 16);
    skip(digits.size());
    if (failure != std::errc() || end != digits.data() + digits.size()) return false;
    if (has_braces || c == 'u') return (!has_braces || take("}")) && base::append_utf8(bytes, code);
    bytes += static_cast<char>(code);
    return true;
  }

  std::string out_;
  dialect dialect_;
};

bool looks_like_code(std::string_view text) {
  return text.find_first_of("{[<%#\"':~?&$") == 0 || text.find('(') != std::string_view::npos ||
         text.find("..") != std::string_view::npos || text.starts_with("fun ");
}

} // namespace

key_readings read_key(std::string_view typed) {
  key_readings out;
  auto const add = [&](etf::term const& term) {
    auto const is_same = [&](auto const& known) { return std::ranges::equal(known->bytes(), term->bytes()); };
    if (std::ranges::none_of(out.terms, is_same)) out.terms.push_back(term);
  };
  auto const add_erlang = [&](std::string_view source) {
    if (auto const term = etf::parse(source)) add(*term);
  };
  auto const text = base::trim(typed);
  add_erlang(text);
  bool const is_bare = !looks_like_code(text);
  if (is_bare) add(etf::make(typed));
  for (auto const language : {dialect::elixir, dialect::gleam})
    if (auto const source = literal_rewriter(text, language).rewrite()) add_erlang(*source);
  // Listings put three dots where they cut a key, or hide a part of it.
  out.is_doubtful = out.terms.empty() || text.find("...") != std::string_view::npos;
  add(etf::make(typed));
  add(etf::make(text));
  // A shell removes the quotes of "bob" and 'Bob'.
  if (is_bare && base::is_utf8(text)) {
    add_erlang(charlist_text(text));
    add_erlang(etf::print_atom(text));
  }
  return out;
}

} // namespace remora::face
