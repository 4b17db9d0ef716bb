// A global name, a group or a key of a scope, as it is typed on the command line.
#pragma once

#include "etf/term.hpp"

#include <string>
#include <string_view>
#include <vector>

namespace remora::cli {

class typed_name {
public:
  typed_name(std::string_view what, std::string text); // `what` is the word for it in an error.

  std::string const& text() const { return text_; }
  // A command takes the first that exists. The Erlang term comes before the text that Gleam uses.
  std::vector<etf::term> const& readings() const { return readings_; }
  bool is_term() const { return syntax_error_.empty(); }

  // Returns the command's exit code, unless it has failed and the text looks like a mistyped term.
  // Then it explains the syntax, and returns a usage error.
  int blame_syntax(int code) const;

private:
  std::string_view what_;
  std::string text_;
  std::vector<etf::term> readings_;
  std::string syntax_error_;
  bool is_doubtful_ = false;
};

} // namespace remora::cli
