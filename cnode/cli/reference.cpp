#include "cli/reference.hpp"

#include "cli/settings.hpp"

#include <fmt/format.h>

namespace remora::cli {

namespace {

constexpr std::size_t width = 118;

// A comment of one sentence, in lines of at most `width`.
std::string comment(std::string text) {
  std::string out;
  while (text.size() > width) {
    auto const end = text.rfind(' ', width);
    out += "# " + text.substr(0, end) + "\n";
    text.erase(0, end + 1);
  }
  return out + "# " + text + "\n";
}

constexpr std::string_view file_head =
    R"(# All settings of `remora run --config FILE`, with their defaults. Flags override this file.
# `remora settings` prints it. An unknown key, or a value of the wrong type, is an error (exit code 2).
# A time is a number of seconds, or a string with a unit: "200ms", "5s", "2m", "1h".

)";

constexpr std::string_view sources = R"(
# A source can also be a table. Repeat it for each source:
#   [[discovery.source]]
#   type = "kubernetes"
#   basename = "app"
#   namespace = "shop"
#   selector = "app=shop"
# The error for an unknown key lists the valid ones.
)";

// A hyphen is a minus sign in mdoc, and a line that begins with a dot or a quote is none of its own.
std::string escaped(std::string_view text) {
  std::string out;
  for (char const c : text) out += c == '\\' ? std::string("\\e") : std::string(1, c);
  return out.starts_with('.') || out.starts_with('\'') ? "\\&" + out : out;
}

// mdoc wants each sentence on a line of its own.
std::string by_sentence(std::string text) {
  for (auto end = text.find(". "); end != std::string::npos; end = text.find(". ", end + 1))
    text[end + 1] = '\n';
  return text;
}

} // namespace

std::string example_file() {
  settings s;
  std::string out(file_head);
  for (auto const& in : sections_of(s)) {
    if (!in.name.empty()) out += fmt::format("\n[{}]\n", in.name);
    for (auto const& one : in.all) {
      out += comment(fmt::format("{}.", base::describe(one)));
      bool const is_name = in.name.empty() && one.key == "name"; // the one that a node must have
      out += is_name ? "name = \"calc@127.0.0.1\"\n"
                     : fmt::format("#{} = {}\n", file_name(in, one), base::show_value(one));
    }
    if (in.name == "discovery") out += sources;
  }
  return out;
}

std::string manual_options() {
  settings s;
  std::string out;
  for (auto const& in : sections_of(s))
    for (auto const& one : in.all) {
      out += fmt::format(".It Fl -{}{}{}\n", option_name(in, one), base::is_flag(one) ? "" : " Ar ",
                         base::is_flag(one) ? "" : base::value_name(one));
      out += by_sentence(escaped(base::describe(one))) + ".\n";
    }
  return out;
}

} // namespace remora::cli
