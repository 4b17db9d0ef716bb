// A setting, declared once: what it is called, where it is kept, what it may be, and what it means. The command line, the
// TOML file, the door's options, their errors, `--help`, the manual page and the example configuration come from lists of
// these. A struct of options has one list, settings_of(), next to its declaration; its defaults are those of the struct.
//
//   std::vector<setting> settings_of(options& o) {
//     return {{.key = "interval", .at = &o.interval, .help = "Time between two probes", .fits = {0.02, 3'600}}};
//   }
#pragma once

#include "base/time.hpp"
#include "base/wrong_option.hpp"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::base {

// The place of an enumerator; setting::words has the names, in their order.
struct enumerator {
  std::uint8_t* at;
};
template <class Enum>
enumerator enumerator_at(Enum& e) {
  static_assert(sizeof(Enum) == sizeof(std::uint8_t));
  return {reinterpret_cast<std::uint8_t*>(&e)}; // NOLINT: a byte may stand for any type
}

using setting_place =
    std::variant<bool*, std::uint8_t*, std::uint16_t*, std::uint32_t*, std::size_t*, std::int64_t*, double*,
                 duration*, std::string*, std::vector<std::string>*, enumerator>;

// People write times in seconds, applications in milliseconds.
enum class time_unit : std::uint8_t { seconds, milliseconds };

struct setting {
  std::string_view key; // words with _ between them; on the command line and in TOML it is -
  setting_place at;
  std::string_view help; // a sentence; unit, range and default are added to it
  struct range {
    double from = 0;
    double to = 0; // of a time in s; from == to: any that the type holds
  } fits{};
  std::span<std::string_view const> words{}; // of a text or an enumerator: one of these
  std::string_view zero{};                   // what 0 means, where it is allowed beside the range
  std::string_view value{};                  // what stands for the value in help: PATH
  std::string_view option{}; // on the command line, without its dashes; else the section's name and the key
  bool confidential = false; // a path or a secret: no request has it, see door/given.hpp
  bool* is_given = nullptr;  // It becomes true when somebody writes a value, even the default.
};

// What somebody wrote.
using written = std::variant<bool, std::int64_t, double, std::string, std::vector<std::string>>;

// Puts it there when it is right; else nothing is changed, and the answer is what to say behind its name: "must be a
// number", "7 is out of range; 0 to 0.9". No text is in it but one that should be one of `words`.
std::optional<std::string> assign(setting const& s, written const& value, time_unit unit);
// For what is of no kind that settings have: a value that this one refuses.
written unfit_for(setting const& s);
// Text from a command line: a number where the setting wants one.
written as_written(setting const& s, std::string const& text);

// The first whose number is out of its range, with the value: "3600000 ms is not between 100 and 120000".
std::optional<wrong_option> find_wrong(std::vector<setting> const& all, time_unit unit);

std::string describe(setting const& s);   // help, unit, range and default, for people
std::string show_value(setting const& s); // what is there, as TOML writes it
std::string value_name(setting const& s); // what stands for a value: PATH, N, text|json
bool is_flag(setting const& s);           // off until it is named

} // namespace remora::base
