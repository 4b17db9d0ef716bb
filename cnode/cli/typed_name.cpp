#include "cli/typed_name.hpp"

#include "cli/exit_code.hpp"
#include "cli/visit.hpp"
#include "etf/parse.hpp"
#include "face/key_spelling.hpp"

#include <fmt/format.h>

#include <utility>

namespace remora::cli {

typed_name::typed_name(std::string_view what, std::string text) : what_(what), text_(std::move(text)) {
  auto spelling = face::read_key(text_);
  readings_ = std::move(spelling.terms);
  is_doubtful_ = spelling.is_doubtful;
  auto const term = etf::parse(text_);
  if (!term)
    syntax_error_ = etf::describe(term.error());
  else if (**term != *readings_.front()) // read_key() trims the text first.
    readings_.insert(readings_.begin(), *term);
}

int typed_name::blame_syntax(int code) const {
  if (code == exit_ok || is_term() || !is_doubtful_) return code;
  return refused(fmt::format("the {0} {1} is not an Erlang term: {2}; a {0} is written as foo, 'Foo', "
                             "<<\"foo\">> or {{foo,1}}",
                             what_, text_, syntax_error_),
                 exit_usage);
}

} // namespace remora::cli
