// Durations as people write them in flags and in the configuration file.
#pragma once

#include "base/setting.hpp"

#include <optional>
#include <string>
#include <string_view>

namespace remora::base {

// The seconds in "5s", "200 ms" or "1m30s". The units are us, ms, s, m, h and d, or their names. A number without a
// unit is not a duration here.
std::optional<double> parse_seconds(std::string_view text);

// The text of a warning, to follow the setting's name, if a bare number of seconds is so far above the default that
// milliseconds were probably meant. The Erlang package takes the same settings in milliseconds.
std::optional<std::string> milliseconds_warning(double seconds, double default_seconds);
// The same for any value of any setting. `defaults` must still hold its default.
std::optional<std::string> milliseconds_warning(setting const& defaults, written const& value);

// The seconds in one unit of a time setting, or nothing for other settings. An integer setting is a time if its
// placeholder in the help is SECONDS or MICROSECONDS.
std::optional<double> seconds_per_unit(setting const& s);

} // namespace remora::base
