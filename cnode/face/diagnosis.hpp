// What goes wrong in practice, looked for in what nodes say of themselves: each check says that all is well, or what to do.
// `remora doctor` adds those that need a socket (cli/doctor.cpp).
#pragma once

#include "etf/term.hpp"
#include "face/sheet.hpp"

#include <string>
#include <vector>

namespace remora::face {

enum class health : std::uint8_t { well, warning, ill, unknown };

struct finding {
  std::string check;
  health is = health::well;
  std::string text; // what was looked at, what was found
  std::string todo{};
};

std::vector<finding> examine(etf::view report, etf::view views);
std::string describe_certificate(etf::view tls); // It takes that part of a report.

sheet show_findings(std::vector<finding> const& all);
etf::term findings_term(std::vector<finding> const& all); // for --json

} // namespace remora::face
