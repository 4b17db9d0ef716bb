// Options as the door takes them: a map whose keys are atoms, each read into its field. What is wrong is told
// by its key and what is expected instead; never by its value, which may be a secret.
#pragma once

#include "base/result.hpp"
#include "base/setting.hpp"
#include "base/wrong_option.hpp"
#include "door/given.hpp"
#include "etf/term.hpp"

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::door {

// Chardata or an atom, of at most 4 KiB.
std::optional<std::string> read_text(etf::view v);
// A proper list of at most `max` of them.
std::optional<std::vector<std::string>> read_texts(etf::view v, std::size_t max);

using problem = std::optional<std::string>; // what would be right

// An option that is not a setting: it is read by a function of its own.
struct special {
  std::string_view key;
  std::function<problem(etf::view)> take;
};

// A path or a secret: {given, Handle}, never a text. {secret_file, {given, Handle}} is the secret in that file.
base::result<std::string, std::string> read_given(etf::view v, given const& all);

problem read_option(base::setting const& s, etf::view v, given const& all);
// A map of options, each into its place; times in ms.
std::optional<base::wrong_option> read_options(etf::view wanted, std::vector<base::setting> const& settings,
                                               given const& all, std::vector<special> const& more = {});

} // namespace remora::door
